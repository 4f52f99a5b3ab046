package mailbox

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func TestBusyKeyIsServedWithoutReplays(t *testing.T) {
	testenv.Medium(t)
	bubble(t, nil, func(t *testing.T, r *rig) {
		var replays []func() reply
		for i := range 1500 {
			target, header := "/relay/fetch", ""
			if i%2 == 0 {
				target += query(r.bob, time.Now())
			} else {
				header = authorization(r.bob, *r.Relay, "GET", target, "", time.Now(), fmt.Appendf(nil, "%016d", i))
			}
			request := func() reply { return r.do("GET", target, "", "Authorization", header) }
			request().list(t)
			if i%25 == 0 {
				replays = append(replays, request)
			}
			time.Sleep(50 * time.Millisecond)
		}
		for range 2 {
			for _, replay := range replays {
				replay().requireRefused(t, http.StatusUnauthorized)
			}
			_, count, err := r.used().has(t.Context(), r.bob.Public(), relay.ID{})
			require.NoError(t, err)
			assert.Less(t, count, 1000)
			r.restart()
		}
		r.do("GET", "/relay/fetch"+query(r.bob, time.Now().Add(-clockSlack-time.Millisecond)), "").list(t)
		r.do("GET", "/relay/fetch"+query(r.alice, time.Now().Add(-4*time.Minute)), "").list(t)
	})
}

func TestBusyKeysLeaveRoomForOthers(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		r.used().most = 2002
		fill := func(key crypto.PublicKey, n int) {
			for i := range n {
				require.NoError(t, r.used().add(t.Context(), key, time.Now().Add(time.Hour), relay.ID{1, byte(i), byte(i >> 8)}))
			}
		}
		fill(r.bob.Public(), 1500)
		r.do("GET", "/relay/fetch"+query(r.bob, time.Now()), "").requireRefused(t, http.StatusTooManyRequests)
		r.fetch(r.alice, "")
		time.Sleep(time.Second)
		fill(crypto.PublicKey{1}, 500)
		r.do("GET", "/relay/fetch"+query(r.alice, time.Now()), "").requireRefused(t, http.StatusServiceUnavailable)
	})
}

func TestOnlyRealRemovalsAreRecorded(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		r.mustStore(r.alice, r.bob.Public(), "x")
		id := r.fetch(r.bob, "&lease=60")[0].ID
		ids := []string{id}
		for i := range 50 {
			ids = append(ids, fmt.Sprintf("%s%032x", id[:32], i), fmt.Sprintf("%s%016x%032x", id[:16], i, i))
		}
		for range 2 {
			require.Equal(t, http.StatusOK, r.ack(r.bob, ids...).status)
		}
		_, count, err := r.mailbox.blobs.(*localBlobs).removed.has(t.Context(), r.bob.Public(), relay.ID{})
		require.NoError(t, err)
		assert.Equal(t, 1, count)
		r.mustStore(r.alice, r.bob.Public(), "x")
		assert.Empty(t, r.pending(r.bob))
	})
}

// Crow accepts what Python's time.time()*1000 gives.
func TestFractionalTimestamp(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		stamp := fmt.Sprint(time.Now().UnixMilli(), ".25")
		target := fmt.Sprintf("/relay/fetch?pubkey=%s&timestamp=%s&signature=%x", r.bob, stamp, r.bob.Sign([]byte(r.bob.String()+":"+stamp)))
		r.do("GET", target, "").list(t)
		r.do("GET", target, "").requireRefused(t, http.StatusUnauthorized)
	})
}
