package guests

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

var ann, bob = keyOf(1 << 20), keyOf(1 << 21)

func keyOf(n int) Key { return Key{byte(n), byte(n >> 8), byte(n >> 16)} }

func load(t *testing.T, state inbox.State, limit int) *Table {
	table := NewTable(Config{
		State: state, Limit: limit, Log: slog.New(slog.DiscardHandler),
		Sync: func() error { return nil }, KeyChanged: func(Key, Stage) {}, PassChanged: func() {},
	})
	require.NoError(t, table.Load(t.Context(), mirror.ReaderOf(table.cfg.State)))
	return table
}

func put(t *testing.T, table *Table, id string, maker Key, sponsor string, state PassState) {
	wanted := Pass{Maker: maker[:], Sponsor: sponsor, Expires: time.Now().Add(day).Unix(), State: state}
	require.NoError(t, table.PutPass(t.Context(), id, wanted))
}

func offerError(table *Table, id string) error {
	_, err := table.Offer(keyOf(0), id)
	return err
}

func TestOnlyItsMakerChangesOrUsesAPass(t *testing.T) {
	table := load(t, inbox.NewMemoryState(nil), 10)
	put(t, table, "pass", ann, "ann's", Open)
	put(t, table, "pass", bob, "bob's", Revoked)
	put(t, table, "pass", bob, "bob's", Open)
	require.NoError(t, table.Present(t.Context(), keyOf(1), "pass", ""))
	require.NoError(t, table.AddGuest(t.Context(), bob, "pass", keyOf(1)))
	standing, err := table.Standing(keyOf(1))
	require.NoError(t, err)
	assert.Equal(t, Standing{Stage: Applicant, Sponsor: "ann's", Inviter: ann}, standing)

	require.NoError(t, table.AddGuest(t.Context(), ann, "pass", keyOf(2)))
	assert.Empty(t, table.StageOf(keyOf(2)), "it has never presented the pass")
}

func TestAStaleDeviceCannotReopenAFinalPass(t *testing.T) {
	table := load(t, inbox.NewMemoryState(nil), 10)
	for state, want := range map[PassState]error{Revoked: ErrRevoked, UsedUp: ErrUsedUp, "ended": nil} {
		id := string(state)
		put(t, table, id, ann, "ann's", Open)
		put(t, table, id, ann, "", state)
		require.Error(t, offerError(table, id), state)
		put(t, table, id, ann, "", Open)
		require.Error(t, offerError(table, id), "a maker without a sponsor opens nothing")
		put(t, table, id, ann, "ann's", Open)
		assert.Equal(t, want, offerError(table, id))
	}
}

func TestALateLoginDoesNotUndoAnAddition(t *testing.T) {
	table := load(t, inbox.NewMemoryState(nil), 10)
	put(t, table, "pass", ann, "ann's", Open)
	require.NoError(t, table.Present(t.Context(), bob, "pass", ""))
	require.NoError(t, table.AddGuest(t.Context(), ann, "pass", bob))
	require.NoError(t, table.Present(t.Context(), bob, "pass", Applicant))
	assert.Equal(t, Guest, table.StageOf(bob))
}

func TestWhatOneLinkAndOneSponsorCanTakeIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		table := load(t, state, 10)
		for i := range maxPasses + 1 {
			put(t, table, fmt.Sprint(i), ann, "ann's", Open)
		}
		assert.Equal(t, ErrPassLimit, table.CheckRoom("ann's"))
		assert.Equal(t, ErrUnknown, offerError(table, fmt.Sprint(maxPasses)))

		letters := 0
		for i := range maxApplicants {
			require.NoError(t, table.Present(t.Context(), keyOf(1+i), "0", ""))
			for table.AllowLetter(keyOf(1 + i)) {
				letters++
			}
			if i == 0 {
				assert.Equal(t, 5, letters)
			}
		}
		assert.Equal(t, 512, letters)
		assert.Equal(t, ErrCrowded, table.Present(t.Context(), bob, "0", ""))
		assert.NoError(t, table.Present(t.Context(), bob, "1", ""))
		require.NoError(t, table.AddGuest(t.Context(), ann, "1", bob))

		time.Sleep(30 * day)
		require.NoError(t, table.Sweep(t.Context()))
		_, err := table.Standing(keyOf(1))
		assert.NoError(t, err, "the maker still answers")
		time.Sleep(2 * day)
		require.NoError(t, table.Sweep(t.Context()))
		left := load(t, state, 10).list
		assert.Empty(t, left.passes)
		assert.Len(t, left.entries, 1, "a guest outlasts its pass")
	})
}

// The counts in memory must be those that a restart finds, whatever has happened.
func TestRandomChangesKeepTheLimitAndSurviveARestart(t *testing.T) {
	random, state, ctx := testenv.Rand(t), inbox.NewMemoryState(nil), t.Context()
	const limit = 3
	table := load(t, state, limit)
	for range 2000 {
		key, id := keyOf(random.IntN(12)), fmt.Sprint(random.IntN(40))
		maker := []Key{ann, bob}[random.IntN(2)]
		switch random.IntN(8) {
		case 0, 1:
			states := []PassState{Open, Open, Open, Open, Open, "ended", Revoked}
			put(t, table, id, maker, fmt.Sprint("token", random.IntN(2)), states[random.IntN(len(states))])
		case 2, 3:
			_ = table.Present(ctx, key, id, table.StageOf(key))
		case 4, 5:
			_ = table.AddGuest(ctx, maker, id, key)
		case 6:
			_ = table.Remove(ctx, key)
		default:
			_ = table.Promote(ctx, key)
		}
		for sponsor, n := range table.list.guestsOf {
			require.LessOrEqual(t, n, limit, sponsor)
		}
	}
	assert.Equal(t, table.list, load(t, state, limit).list)
}

func TestVersion1Opens(t *testing.T) {
	state, ctx := inbox.NewMemoryState(nil), t.Context()
	const inviter = `"AAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="`
	require.NoError(t, state.Put(ctx, "guest-passes-v1", "id",
		[]byte(`{"v":1,"maker":`+inviter+`,"sponsor":"s","expires":99999999999,"state":"open"}`)))
	for i, test := range []struct {
		record string
		want   Standing
	}{
		{`{"v":1,"stage":"applicant","pass":"id","since":1}`, Standing{Applicant, "s", ann}},
		{`{"v":1,"stage":"guest","sponsor":"t","inviter":` + inviter + `,"since":1}`, Standing{Guest, "t", ann}},
		{`{"v":1,"stage":"user","inviter":` + inviter + `,"since":1}`, Standing{User, "", ann}},
		{`{"v":2,"stage":"user","inviter":` + inviter + `,"since":1}`, Standing{}},
		{`{"v":1,"stage":"guest"}`, Standing{}},
	} {
		key := keyOf(i)
		require.NoError(t, state.Put(ctx, "guests-v1", string(key[:]), []byte(test.record)))
		table := load(t, state, 10)
		standing, _ := table.Standing(key)
		assert.Equal(t, test.want, standing, test.record)
		require.NoError(t, table.Sweep(ctx))
		_, isKept, _ := state.Get(ctx, "guests-v1", string(key[:]))
		assert.True(t, isKept, test.record)
	}
}

type unreadableState struct{ inbox.State }

func (unreadableState) Range(context.Context, string, string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) { yield(inbox.Item{}, errors.New("failure")) }
}

func TestAnUnreadableStateMakesNobodyAStranger(t *testing.T) {
	table := NewTable(Config{State: unreadableState{}})
	require.Error(t, table.Load(t.Context(), mirror.ReaderOf(table.cfg.State)))
	_, err := table.Standing(ann)
	assert.Equal(t, ErrNotLoaded, err)
}

func TestReasonsFitIntoACloseFrame(t *testing.T) {
	for _, r := range []Refusal{ErrUnknown, ErrExpired, ErrUsedUp, ErrRevoked, ErrCrowded, ErrNoRoom, ErrEnded} {
		assert.True(t, strings.HasPrefix(string(r), "the invitation "), r)
		assert.LessOrEqual(t, len(r), 123, r)
	}
}

func FuzzRecords(f *testing.F) {
	f.Add([]byte(`{"v":1,"stage":"guest","inviter":"AA==","maker":"AAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		l := newList(1)
		p, _ := decodePass(value)
		e, err := decodeEntry(value)
		l.setPass(e.Pass, p)
		l.setEntry(ann, e)
		_, standingErr := l.standing(ann, time.Now())
		assert.Equal(t, err != nil, standingErr == ErrStranger)
	})
}

func TestAnEndedGuestOutlastsThePassThatItHasPresented(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, key := load(t, inbox.NewMemoryState(nil), 1), keyOf(1)
		put(t, table, "first", ann, "old", Open)
		require.NoError(t, table.Present(t.Context(), key, "first", ""))
		require.NoError(t, table.AddGuest(t.Context(), ann, "first", key))
		put(t, table, "second", bob, "new", Open)
		require.NoError(t, table.Present(t.Context(), key, "second", Guest))
		require.Equal(t, Applicant, table.StageOf(key))
		assert.Equal(t, ErrGuestLimit, table.CheckRoom("old"))

		time.Sleep(2*day + answerTime)
		require.NoError(t, table.Sweep(t.Context()))
		standing, err := table.Standing(key)
		require.NoError(t, err)
		assert.Equal(t, Standing{Stage: Guest, Sponsor: "old", Inviter: ann}, standing)
	})
}
