package history

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// A script plays a relay and the client's groups for one log.
type script struct {
	extension.Rosters
	log     *Log
	view    *extension.View
	replies int
	sent    map[uint32][]byte // see replay
}

func (s *script) Ended(crypto.PublicKey, crypto.GroupID) <-chan struct{} { return nil }

func (s *script) View(context.Context, *exchange.Conn, crypto.PublicKey, crypto.GroupID, *[16]byte) (*extension.View, error) {
	return s.view, nil
}

// scripted returns a script whose log has low limits, and whose relay answers each READ with one reply.
func (w *world) scripted(features []string, answer func(*script, logs.Read) logs.Reply) *script {
	s := &script{view: &extension.View{Has: func(crypto.PublicKey) bool { return true }}}
	s.sent = make(map[uint32][]byte)
	s.view.Keys = roster.LogKeys{s.view.Current}
	conn := &exchange.Conn{Context: w.Context(), Supported: true, MaxPayload: maxBody, Features: features}
	conn.Write = func(_ context.Context, f *frame.Brep) error {
		q, _ := logs.DecodeRead(f.Payload)
		if q.Mode == logs.Stop {
			return nil
		}
		reply := answer(s, q)
		reply.Flags |= logs.Last
		s.replies++
		if s.replies > 2000 {
			reply = logs.Reply{Code: frame.CodeDenied, Reason: "the reader goes on for ever"}
		}
		conn.Deliver(&frame.Brep{ID: f.ID, Payload: reply.Append(nil)})
		return nil
	}
	parts := &extension.Parts{Identity: testenv.Identity(w), Connections: exchange.NewTable(), Rosters: s, Work: new(drain.Work)}
	parts.Drop = func(crypto.PublicKey, error) {}
	parts.Connections.Connect(conn)
	s.log = &Log{id: logID(logs.Group{}, logs.KindFeed, "notes"), group: w.ann.group(), parts: parts}
	s.log.limits = readLimits{entries: 150, bytes: 1 << 30, held: 100, repeats: 50}
	s.log.writer = newWriter(s.log)
	return s
}

// entry returns the stored frame of an entry of the run zero.
func (s *script) entry(number uint32, t trailer, items ...[]byte) []byte {
	body := make([]byte, entryHeadSize)
	for _, item := range items {
		body = appendField(body, item)
	}
	(&entryHead{number: number, time: time.Now()}).put(body)
	t[fieldPrevious] = body[:linkSize]
	f := newFrame(frame.TypeAppend, nil)
	return sealInto(f, s.log.parts.Identity, s.view, logs.Header{Log: s.log.id}, body, t).Append(nil)
}

// replay is like entry, but returns the same frame each time, since a relay cannot sign another.
func (s *script) replay(number uint32) []byte {
	if s.sent[number] == nil {
		s.sent[number] = s.entry(number, trailer{}, []byte("item"))
	}
	return s.sent[number]
}

func (s *script) id(number uint32) entryID {
	head := entryHead{number: number}
	return newEntryID(s.log.id, head.run, head.position(s.log.parts.Identity.Public()).counter)
}

// endless answers with one more entry in the direction of the read, which has the seq that it is passed.
func endless(entry func(s *script, seq uint32) []byte) func(*script, logs.Read) logs.Reply {
	return func(s *script, q logs.Read) logs.Reply {
		seq := q.After.Seq + 1
		if q.Mode == logs.Before {
			seq = min(q.After.Seq-1, 1<<30)
		}
		return logs.Reply{Entries: []logs.Entry{{Seq: seq, Frame: entry(s, uint32(seq))}}}
	}
}

func TestEndlessRelay(t *testing.T) {
	testenv.Medium(t)
	relays := map[string]func(*script, logs.Read) logs.Reply{
		"repeats":  endless(func(s *script, _ uint32) []byte { return s.replay(1) }),
		"cycles":   endless(func(s *script, seq uint32) []byte { return s.replay(1 + seq%5) }),
		"invalid":  endless(func(*script, uint32) []byte { return newFrame(frame.TypeAppend, nil).Append(nil) }),
		"empty":    endless(func(s *script, seq uint32) []byte { return s.entry(seq, trailer{}) }),
		"no entry": func(*script, logs.Read) logs.Reply { return logs.Reply{} },
		"deleted": endless(func(s *script, seq uint32) []byte {
			id := s.id(seq - 1)
			return s.entry(seq, trailer{fieldDeletes: id[:]})
		}),
		"same seq": func(s *script, _ logs.Read) logs.Reply {
			return logs.Reply{Entries: []logs.Entry{{Seq: 5, Frame: s.replay(1)}}}
		},
		"loses each anchor": func(s *script, q logs.Read) logs.Reply {
			if q.Mode == logs.Follow && q.After.Seq != 0 {
				return logs.Reply{Code: frame.CodeNotFound}
			}
			return logs.Reply{Entries: []logs.Entry{{Seq: 5, Frame: s.replay(1)}}}
		},
	}
	ways := map[string]func(context.Context, *script) error{
		"Latest": func(ctx context.Context, s *script) error {
			_, err := s.log.Latest(ctx, 50)
			return err
		},
		"UpTo": func(ctx context.Context, s *script) error {
			_, err := s.log.UpTo(ctx, Cursor{log: tagOf(s.log.id), anchor: logs.Anchor{Seq: 1 << 20}}, 50)
			return err
		},
		"Earlier": func(ctx context.Context, s *script) error {
			p, err := s.log.Latest(ctx, 1)
			for err == nil {
				p, err = p.Earlier(ctx, 1)
			}
			return err
		},
		"Delete": func(ctx context.Context, s *script) error { return s.log.Delete(ctx, s.id(1<<31).String()) },
		"After": func(ctx context.Context, s *script) error {
			_, err := s.log.After(ctx, s.id(1<<31).String())
			return err
		},
		"Read": func(ctx context.Context, s *script) error {
			for _, err := range s.log.Read(ctx, Cursor{}) {
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	inWorld(t, nil, func(w *world) {
		for relay, answer := range relays {
			for way, read := range ways {
				if relay == "deleted" && way == "Read" {
					continue // each notice is news to the application
				}
				err := read(w.Context(), w.scripted([]string{logs.DeleteFeature}, answer))
				assert.ErrorContains(w, err, "history: the relay", "%s, %s", relay, way)
			}
		}
	})
}

func heapInUse() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestPageHoldsNoContentThatItOmits(t *testing.T) {
	testenv.Long(t)
	large := make([]byte, 1<<20)
	entries := map[string]func(*script, uint32) []byte{
		"copies": func(s *script, _ uint32) []byte { return s.entry(1, trailer{}, large) },
		"padded": func(s *script, seq uint32) []byte { return s.entry(seq, trailer{fieldAdmins: large}) },
		"deleted": func(s *script, seq uint32) []byte {
			if seq%2 == 0 {
				return s.entry(seq, trailer{}, large)
			}
			id := s.id(seq + 1)
			return s.entry(seq, trailer{fieldDeletes: id[:]})
		},
	}
	inWorld(t, nil, func(w *world) {
		for name, entry := range entries {
			before := heapInUse()
			var held int64
			s := w.scripted(nil, endless(func(s *script, seq uint32) []byte {
				if s.replies == 19 {
					held = heapInUse() - before
				}
				return entry(s, seq)
			}))
			s.log.limits.bytes = 21 << 20
			_, err := s.log.Latest(w.Context(), 50)
			require.ErrorIs(w, err, errEndless, name)
			assert.Less(w, s.replies, 50, name)
			assert.Less(w, held, int64(6<<20), name)
		}
	})
}

func TestCopiesAndDeletionsWithinTheLimits(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		// Entry 1 is followed by 20 notices, and by 2 and 3, which a writer has stored 20 times.
		s := w.scripted(nil, func(s *script, q logs.Read) logs.Reply {
			seq := min(q.After.Seq-1, 61)
			stored := s.entry(22+uint32(seq%2), trailer{}, []byte{'2' + byte(seq%2)})
			if seq == 1 {
				stored = s.entry(1, trailer{}, []byte("1"))
				return logs.Reply{Flags: logs.CaughtUp, Entries: []logs.Entry{{Seq: 1, Frame: stored}}}
			}
			if seq <= 21 {
				id := s.id(1000)
				stored = s.entry(uint32(seq), trailer{fieldDeletes: id[:]})
			}
			return logs.Reply{Entries: []logs.Entry{{Seq: seq, Frame: stored}}}
		})
		assert.Equal(w, []string{"GAP 1 2 3"}, w.pages(s.log, 50))

		latest, err := s.log.Latest(w.Context(), 0)
		require.NoError(w, err)
		for range 2 * s.log.limits.repeats { // asking again is no repeat by the relay
			_, err = latest.Earlier(w.Context(), 1)
			require.NoError(w, err)
		}
	})
}

func TestCopiesByAMemberStopNoReader(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		anns.limits.repeats = 5
		for range 3 * anns.limits.repeats {
			w.forge(bobs, func(v *extension.View) *frame.Brep { return numbered(bobs, v, 1, "spam") })
		}
		w.write(anns, "alert")
		w.expect(anns, Cursor{}, "spam alert")
		assert.Equal(w, []string{"spam alert"}, w.pages(anns, 50))
	})
}
