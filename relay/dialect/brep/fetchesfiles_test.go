package brep

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

const fetchesFlag = `"fetches_files":true`

func putFetching(c *crypto.Card) string { return "{" + fetchesFlag + "," + put(c.Bytes())[1:] }

func TestFetchesFilesFollowsThePrimarySession(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.extended(2)
		alice, bob := p[0], p[1]
		secondary := r.loginWith(alice.id, frame.FlagLoginSecondary)
		first, _ := card(t, alice.id, 1, 0, time.Hour)
		second, _ := card(t, alice.id, 2, 0, time.Hour)
		third, _ := card(t, alice.id, 3, 0, time.Hour)
		for _, step := range []struct {
			name    string
			by      *peer
			request string
			want    bool
		}{
			{"no flag", alice, put(first.Bytes()), false},
			{"an upgrade with the same card", alice, putFetching(first), true},
			{"a secondary session repeats the card", secondary, put(first.Bytes()), true},
			{"a secondary session renews it", secondary, put(second.Bytes()), true},
			{"a refused card without the flag", alice, put(first.Bytes()), true},
			{"another application reads the letters", alice, put(second.Bytes()), false},
			{"a refused card with the flag", alice, putFetching(first), false},
			{"a renewal does not bring it back", secondary, put(third.Bytes()), false},
		} {
			step.by.send(step.by.frame(frame.TypeRequest, []byte(step.request)))
			require.Equal(t, frame.TypeResponse, step.by.next().Type)
			require.Equal(t, step.want, strings.Contains(bob.ask(get(alice.id.Public())), fetchesFlag), step.name)
		}
	})
}

func TestFetchesFilesLastsAsLongAsItsCard(t *testing.T) {
	state, id := inbox.NewMemoryState(nil), testenv.NumberedIdentity(1)
	key := id.Public()
	withState := func(r *rig) { r.server.State = state }
	bubble(t, withState, func(t *testing.T, r *rig) {
		first, _ := card(t, id, 1, 0, time.Hour)
		require.Equal(t, cardPut, r.login(id, formExtended).ask(putFetching(first)))
	})
	bubble(t, withState, func(t *testing.T, r *rig) {
		alice := r.login(id, formExtended)
		require.Contains(t, alice.ask(get(key)), fetchesFlag, "after a restart")

		second, _ := card(t, id, 2, 0, time.Hour)
		value := append(encodeTime(second.NotAfter()), second.Bytes()...)
		require.NoError(t, state.Put(t.Context(), cardsBucket, string(key[:]), value))
		require.Equal(t, gives(second), alice.ask(get(key)), "the mark names another card")

		require.Equal(t, cardPut, alice.ask(putFetching(second)))
		time.Sleep(time.Hour + 2*time.Second)
		require.Equal(t, notFound, alice.ask(get(key)))

		alice.ask(`{"t":"erase","req":3}`)
		_, kept, err := state.Get(t.Context(), fetchesFilesBucket, string(key[:]))
		require.NoError(t, err)
		require.False(t, kept)
	})
}
