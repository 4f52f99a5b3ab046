package history

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// withoutNotices keeps a client from hearing of changes to rosters, also through its other sessions.
func withoutNotices(c *client.Config) {
	tap(c, func(frame.Brep) {}, func(f frame.Brep, _ int) bool {
		return !bytes.Contains(f.Payload, []byte(logs.NoticeEvent)) && !bytes.Contains(f.Payload, []byte(recordwire.NoticeEvent))
	})
}

// removeUnnoticed removes a member, and returns the new epoch.
func (w *world) removeUnnoticed(p *person, unaware *Log) uint32 {
	epochOf := func(l *Log) uint32 { return l.parts.Rosters.Stored(w.ann.key(), w.id).Current.Epoch }
	require.NoError(w, w.ann.group().Remove(w.Context(), p.key()))
	settle()
	epoch := epochOf(w.ann.open(nil))
	require.Less(w, epochOf(unaware), epoch)
	return epoch
}

// countEarlier returns how many of the stored entries and snapshots have an epoch below the given one, and how many do not.
func (w *world) countEarlier(epoch uint32) (earlier, current int) {
	for e := range w.store.all(w.T) {
		f, _ := frame.DecodeBrep(e.Data)
		h, _, err := logs.DecodeHeader(f.Type, f.Payload)
		switch {
		case err != nil:
		case h.Epoch < epoch:
			earlier++
		default:
			current++
		}
	}
	return earlier, current
}

func (w *world) postAll(log *Log, words []string) (all []*Pending) {
	for _, word := range words {
		p, err := log.Post(w.Context(), []byte(word))
		require.NoError(w, err)
		all = append(all, p)
	}
	return all
}

func numbers(n int) (words []string) {
	for i := range n {
		words = append(words, fmt.Sprint(i))
	}
	return words
}

func TestUnawareSessionAppendsUnderTheNewEpoch(t *testing.T) {
	inWorld(t, unmetered, func(w *world) {
		cat, anns := w.member(), w.ann.open(nil)
		s := w.bob.session(withoutNotices)
		log := s.open(nil)
		w.write(log, "before")
		epoch := w.removeUnnoticed(cat, log)

		s.network.Set(relaytest.Faults{Delay: time.Second}, relaytest.Faults{}) // so that a whole window is on its way
		words := numbers(windowEntries + 20)
		posted := w.postAll(log, words)
		for _, p := range posted {
			require.NoError(w, p.Wait(w.Context()))
		}
		earlier, current := w.countEarlier(epoch)
		assert.Equal(w, []int{1, len(words)}, []int{earlier, current})
		w.expect(anns, Cursor{}, "before "+strings.Join(words, " "))
		page, err := anns.Latest(w.Context(), len(words))
		require.NoError(w, err)
		for i, e := range page.Entries {
			require.Equal(w, posted[i].ID, e.ID)
		}
	})
}

func TestUnawareSessionDeletesUnderTheNewEpoch(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		cat, anns := w.member(), w.ann.open(nil)
		s := w.bob.session(withoutNotices)
		log := s.open(nil)
		id := w.post(log, secret)

		// The removal comes after the entry has been looked up, and before the DELETE arrives.
		s.network.Set(relaytest.Faults{Delay: 2 * time.Second}, relaytest.Faults{})
		deleted := make(chan error)
		go func() { deleted <- log.Delete(w.Context(), id) }()
		time.Sleep(3 * time.Second)
		require.NoError(w, w.ann.group().Remove(w.Context(), cat.key()))
		require.NoError(w, <-deleted)
		earlier, current := w.countEarlier(anns.parts.Rosters.Stored(w.ann.key(), w.id).Current.Epoch)
		assert.Equal(w, []int{0, 2}, []int{earlier, current})
		w.expect(anns, Cursor{}, "DELETED")
	})
}

func TestUnawareSessionMakesASnapshotUnderTheNewEpoch(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		cat, anns := w.member(), w.ann.open(document)
		w.write(anns, "1")
		log := w.bob.session(withoutNotices).open(document)
		cursor := w.expect(log, Cursor{}, "1").Cursor()
		epoch := w.removeUnnoticed(cat, log)
		require.NoError(w, log.Snapshot(w.Context(), cursor, []byte("1")))
		_, current := w.countEarlier(epoch)
		assert.Equal(w, 1, current)
		w.expect(anns, Cursor{}, "SNAPSHOT 1")
	})
}

func TestUnawareSessionThatWasRemoved(t *testing.T) {
	calls := map[string]func(w *world, log *Log) []error{
		"posts on their way": func(w *world, log *Log) (errs []error) {
			for _, p := range w.postAll(log, numbers(10)) {
				errs = append(errs, p.Wait(w.Context()))
			}
			return errs
		},
		"the first entry of a log": func(w *world, log *Log) []error {
			log.checked.Store(false)
			return []error{log.Append(w.Context(), nil)}
		},
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				w.ann.open(nil)
				s := w.bob.session(withoutNotices)
				log := s.open(nil)
				w.write(log, "before")
				w.removeUnnoticed(w.bob, log)

				s.network.Set(relaytest.Faults{Delay: time.Second}, relaytest.Faults{})
				errs := call(w, log)
				for _, err := range errs {
					assert.ErrorIs(w, err, client.ErrRemoved)
				}
				var refused *client.RefusedError
				require.ErrorAs(w, errs[0], &refused)
				assert.Equal(w, frame.CodeNotInRoom, refused.Code)
				assert.ErrorIs(w, log.Append(w.Context(), nil), client.ErrRemoved)
			})
		})
	}
}

// The writer's own reader tells it of new epochs, while entries under older ones are still on their way.
func TestEpochsChangeUnderABusyWriter(t *testing.T) {
	testenv.Medium(t)
	r := testenv.Rand(t)
	inWorld(t, unmetered, func(w *world) {
		others := []*person{w.member(), w.member(), w.member(), w.member()}
		live := w.follow(w.ann.open(nil))
		s := w.bob.session()
		log := s.open(nil)
		own := w.follow(log)
		s.network.Set(relaytest.Faults{Delay: 50 * time.Millisecond}, relaytest.Faults{Delay: 10 * time.Millisecond})
		for i, p := range others {
			time.AfterFunc(time.Duration(500*i+r.IntN(400))*time.Millisecond, func() {
				assert.NoError(w, w.ann.group().Remove(w.Context(), p.key()))
			})
		}
		time.AfterFunc(time.Duration(1000+r.IntN(1000))*time.Millisecond, s.network.Cut)
		words := numbers(400)
		var posted []*Pending
		for _, word := range words {
			time.Sleep(5 * time.Millisecond)
			posted = append(posted, w.postAll(log, []string{word})...)
		}
		for _, p := range posted {
			require.NoError(w, p.Wait(w.Context()))
		}
		w.followed(live, strings.Join(words, " "))
		w.followed(own, strings.Join(words, " "))
	})
}

// answering replaces the script's relay by one that has the feature, and passes each entry and snapshot to a function.
func (s *script) answering(ctx context.Context, got func(f *frame.Brep, reply func(frame.Code))) {
	conn := &exchange.Conn{Context: ctx, Supported: true, MaxPayload: maxBody}
	conn.Write = func(_ context.Context, f *frame.Brep) error {
		reply := func(code frame.Code) {
			conn.Deliver(&frame.Brep{ID: f.ID, Payload: (&logs.Reply{Flags: logs.Last, Code: code}).Append(nil)})
		}
		if f.Type == frame.TypeRead {
			reply(0)
		} else {
			got(f, reply)
		}
		return nil
	}
	s.log.parts.Connections.Connect(conn)
}

func TestRelayRefusesTheCurrentEpoch(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		s := w.scripted(nil, nil)
		s.log.id = logID(logs.Group{}, logs.KindDocument, "notes")
		var sent atomic.Int32
		s.answering(w.Context(), func(_ *frame.Brep, reply func(frame.Code)) {
			sent.Add(1)
			reply(frame.CodeExpired)
		})
		at := Cursor{log: tagOf(s.log.id), anchor: logs.Anchor{Seq: 1}}
		for _, err := range []error{s.log.Append(w.Context(), nil), s.log.Snapshot(w.Context(), at, nil)} {
			var refused *client.RefusedError
			assert.ErrorAs(w, err, &refused)
			assert.ErrorContains(w, err, "has no roster with a later one")
		}
		assert.EqualValues(w, 2, sent.Load())
	})
}

func TestNewEpochWaitsForEarlierEntries(t *testing.T) {
	for name, second := range map[string]frame.Code{"both are refused": frame.CodeExpired, "the second overtakes": 0} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				s := w.scripted(nil, nil)
				replies := make(chan func(frame.Code), 10)
				var sent []string
				s.answering(w.Context(), func(f *frame.Brep, reply func(frame.Code)) {
					h, _, _ := logs.DecodeHeader(f.Type, f.Payload)
					sent = append(sent, fmt.Sprint(f.ID[15], "@", h.Epoch))
					replies <- reply
				})
				answer := func(code frame.Code) {
					(<-replies)(code)
					synctest.Wait()
				}
				posted := w.postAll(s.log, numbers(2))
				synctest.Wait()
				s.view.Current.Epoch++
				posted = append(posted, w.postAll(s.log, numbers(1))...)
				synctest.Wait()
				answer(frame.CodeExpired)
				require.Equal(w, []string{"1@0", "2@0"}, sent)
				answer(second)
				for len(replies) > 0 {
					answer(0)
				}
				if second == 0 { // readers would drop the first as a repeat, so it must not seem to succeed
					assert.Equal(w, []string{"3@1"}, sent[2:])
					assert.Error(w, posted[0].Wait(w.Context()))
				} else {
					assert.Equal(w, []string{"1@1", "2@1", "3@1"}, sent[2:])
					assert.NoError(w, posted[0].Wait(w.Context()))
				}
				assert.NoError(w, posted[2].Wait(w.Context()))
			})
		})
	}
}
