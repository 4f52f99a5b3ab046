package client

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/transport"
)

func isCapabilities(f *frame.Brep) bool {
	return f.Type == frame.TypeResponse && bytes.Contains(f.Payload, []byte(`"t":"capabilities"`))
}

// hideFeature returns a filter that makes the relay seem not to know a feature.
func hideFeature(feature string) func(*frame.Brep) bool {
	return func(f *frame.Brep) bool {
		if isCapabilities(f) {
			f.Payload = bytes.Replace(f.Payload, []byte(`,"`+feature+`"`), nil, 1)
		}
		return true
	}
}

// outdated returns a relay that seems to know no records.
func outdated(r Relay) Relay {
	dial := r.Dial
	r.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return filteredConn{conn, hideFeature("records")}, nil
	}
	return r
}

func TestNewFailsAtARelayThatIsTooOld(t *testing.T) {
	for _, feature := range []string{"records", "readers"} {
		withRosters(t, func(t *testing.T, r *rig, _ *teammate) {
			var log bytes.Buffer
			warnings := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			config := &Config{Identity: testenv.NumberedIdentity(2), Dial: r.dial, Logger: warnings}
			filterIncoming(hideFeature(feature))(config)
			before := r.dialled()
			_, err := New(t.Context(), config)
			require.ErrorIs(t, err, cause.ErrRelayTooOld, feature)
			assert.ErrorContains(t, err, "upgrade the relay")
			assert.Equal(t, before+1, r.dialled())
			assert.Empty(t, log.String())
		})
	}
}

func TestClientEndsWhenItsRelayBecomesTooOld(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var isOld atomic.Bool
		c := r.client(testenv.NumberedIdentity(1), filterIncoming(func(f *frame.Brep) bool {
			return !isOld.Load() || hideFeature("records")(f)
		}))
		r.stop()
		synctest.Wait() // until the client has noticed, or it would answer from the records of that connection
		isOld.Store(true)
		waiting := make(chan error)
		go func() {
			_, err := c.ReadRecord(t.Context(), "any")
			waiting <- err
		}()
		synctest.Wait()
		r.start()
		require.ErrorIs(t, <-waiting, cause.ErrRelayTooOld)
		require.ErrorIs(t, c.Err(), cause.ErrRelayTooOld)
	})
}

func TestFailoverPastARelayThatIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := distantRelay(t, 101, time.Millisecond)
		far, _ := distantRelay(t, 102, 100*time.Millisecond)
		c, logins, err := chooseAmong(t, outdated(near), far)
		require.NoError(t, err)
		require.Equal(t, *near.Key, <-logins)
		require.Equal(t, *far.Key, <-logins)
		_, err = c.ReadRecord(t.Context(), "any")
		require.NoError(t, err)

		_, _, err = chooseAmong(t, outdated(near), outdated(far))
		require.ErrorIs(t, err, cause.ErrRelayTooOld)
	})
}

func TestRelayWithoutLogsIsNotTooOld(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		c := r.client(testenv.NumberedIdentity(1), nil)
		said, err := c.Capabilities(t.Context())
		require.NoError(t, err)
		require.False(t, slices.Contains(said.Features, "readers"))
		require.NoError(t, c.Err())
	})
}

func TestRefusedCapabilitiesSayNothingOfTheRelaysAge(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var refusals atomic.Int32
		refuse := filterIncoming(func(f *frame.Brep) bool {
			var answer struct{ Req int64 }
			if isCapabilities(f) && json.Unmarshal(f.Payload, &answer) == nil {
				f.Payload = frame.AppendRefusal(nil, answer.Req, frame.CodeUnknownVerb, "")
				refusals.Add(1)
			}
			return true
		})
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a, b := r.client(alice, refuse), r.client(bob, refuse)
		send(t, a, bob, "hello")
		require.Equal(t, "hello", next(t, b).Text())
		require.EqualValues(t, 2, refusals.Load())
	})
}
