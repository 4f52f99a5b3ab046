package client

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

// withNumber returns a filter that makes the relay's challenge state another protocol number.
func withNumber(number byte) func(*frame.Brep) bool {
	return func(f *frame.Brep) bool {
		if f.Type == frame.TypeHandshake && len(f.Payload) == 32 {
			f.Payload[7] = number
		}
		return true
	}
}

func TestNewFailsAtARelayWithAnotherProtocolNumber(t *testing.T) {
	for number, want := range map[byte]string{
		protocol.Number - 1: "the relay is too old for this program; upgrade it",
		protocol.Number + 1: "the relay is too new for this program; upgrade this program",
	} {
		bubble(t, func(t *testing.T, r *rig) {
			var log bytes.Buffer
			warnings := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			config := &Config{Identity: testenv.NumberedIdentity(2), Dial: r.dial, Logger: warnings}
			filterIncoming(withNumber(number))(config)
			_, err := New(t.Context(), config)
			assert.ErrorContains(t, err, want)
			assert.Equal(t, 1, r.dialled())
			assert.Empty(t, log.String())
		})
	}
}

func TestLettersOutlastARelayThatIsTooOld(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		r.visit(bob, nil)
		var isOld atomic.Bool
		var store inbox.State
		a := r.client(alice, allOf(emptyStore, func(c *Config) { store = c.Store }, filterIncoming(func(f *frame.Brep) bool {
			return !isOld.Load() || withNumber(protocol.Number-1)(f)
		})))
		send(t, a, bob, "at the relay")
		r.stop()
		synctest.Wait()
		send(t, a, bob, "in the store", NoWait())
		isOld.Store(true)
		r.start()
		<-a.Done()
		require.ErrorIs(t, a.Err(), protocol.ErrOlder)
		_ = a.Close()

		r.client(alice, func(c *Config) { c.Store = store })
		b := r.client(bob, nil)
		require.Equal(t, "at the relay", next(t, b).Text())
		require.Equal(t, "in the store", next(t, b).Text())
	})
}

func TestLettersNeedNoCapabilities(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var refusals atomic.Int32
		refuse := filterIncoming(func(f *frame.Brep) bool {
			var answer struct {
				Req int64
				T   string
			}
			if f.Type == frame.TypeResponse && json.Unmarshal(f.Payload, &answer) == nil && answer.T == "capabilities" {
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
