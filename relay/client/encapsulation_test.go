package client

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// An encapsulationLog names the encapsulations of the letters that a client gets with a, b, c and so on.
type encapsulationLog struct {
	distinct []string
	names    strings.Builder
}

func (l *encapsulationLog) watch(c *Config) {
	filterIncoming(func(f *frame.Brep) bool {
		if f.Type != frame.TypeSealed || crypto.Suite(f.Payload[32]) != crypto.SuiteXWing {
			return true
		}
		encapsulation := string(f.Payload[41:][:1120])
		if !slices.Contains(l.distinct, encapsulation) {
			l.distinct = append(l.distinct, encapsulation)
		}
		l.names.WriteByte(byte('a' + slices.Index(l.distinct, encapsulation)))
		return true
	})(c)
}

// take returns the names since the last call.
func (l *encapsulationLog) take() string {
	synctest.Wait()
	defer l.names.Reset()
	return l.names.String()
}

func TestWhichLettersShareAnEncapsulation(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log encapsulationLog
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a, b := r.client(alice, nil), r.client(bob, allOf(log.watch, takeFrom(alice)))
		handleWith(t, b, nil)
		batch := func(keys ...string) {
			letters := batchTo(bob, len(keys))
			for i, key := range keys {
				if key != "" {
					letters[i].Options = []SendOption{IdempotencyKey(key), Until(Read)}
				}
			}
			_, err := a.SendBatch(t.Context(), letters)
			require.NoError(t, err)
		}

		send(t, a, bob, "plain")
		send(t, a, bob, "quiet", Quiet())
		send(t, a, bob, "ephemeral", Ephemeral())
		require.Equal(t, "aaa", log.take())

		send(t, a, bob, "keyed", IdempotencyKey("1"))
		send(t, a, bob, "keyed", IdempotencyKey("2"))
		require.Equal(t, "bc", log.take())

		batch("3", "", "4", "twice", "5", "twice")
		require.Equal(t, "daded", log.take(), "the second with one key joins the first")
		batch("6", "7")
		require.Equal(t, "ff", log.take())

		g, err := a.NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, g.Add(t.Context(), bob.Public()))
		require.Equal(t, "gh", log.take(), "letters about groups")

		time.Sleep(time.Minute)
		synctest.Wait()
		send(t, a, bob, "later")
		require.NoError(t, a.Close())
		send(t, r.client(alice, nil), bob, "restarted")
		require.Equal(t, "ij", log.take())
	})
}

func TestSharedLettersOpenInAnyCase(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		r.visit(bob, emptyStore)
		_, err := a.Send(t.Context(), bob.Public(), Text("lost"), Ephemeral())
		require.Error(t, err)
		send(t, a, bob, "first")
		send(t, a, bob, "second")

		var log encapsulationLog
		b := r.client(bob, allOf(emptyStore, log.watch)) // without the keys of its card
		require.Equal(t, "first", next(t, b).Text())
		require.Equal(t, "second", next(t, b).Text())
		require.Equal(t, "aabc", log.take(), "resealed letters share nothing")
	})
}
