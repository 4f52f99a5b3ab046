package webpush

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func letterTo(to crypto.PublicKey, id relay.ID) *relay.Message {
	f := frame.Brep{Type: frame.TypeData, ID: id, Sender: [32]byte{1}, Payload: append(to[:], "hello"...)}
	return &relay.Message{
		To: relay.KeyAddress(to), From: relay.KeyAddress(f.Sender), ID: id, Form: frame.FormExtended, Data: f.Append(nil),
	}
}

// transferringLink stores a message as a link with another relay does, and starts no brep session.
type transferringLink struct {
	relay.Dialect
	message *relay.Message
}

var errTransferred = errors.New("the message has been transferred")

func (l transferringLink) NewSession(p *relay.Port) (relay.Session, error) {
	p.Keep(l.message)
	return nil, errTransferred
}

func wrapPusher(s *relay.Server) { s.Push = struct{ relay.Pusher }{s.Push} }

func TestLettersPushBeforeTheFirstSession(t *testing.T) {
	ways := map[string]func(*world, *relay.Server, *relay.Message){
		"Deliver": func(w *world, s *relay.Server, m *relay.Message) {
			o, err := s.Deliver(w.Context(), brep.Dialect{}, m)
			require.NoError(w, err)
			require.Equal(w, relay.Stored, o.Status)
		},
		"link": func(w *world, s *relay.Server, m *relay.Message) {
			_, conn := pipe.New()
			require.ErrorIs(w, s.ServeConn(w.Context(), conn, transferringLink{brep.Dialect{}, m}), errTransferred)
		},
	}
	for name, store := range ways {
		check := func(w *world, unused *relay.Server, bob *person) {
			store(w, unused, letterTo(bob.key, wire.MarkQuiet(relay.ID{1}, true)))
			require.Empty(w, bob.requests(time.Minute))
			store(w, unused, letterTo(bob.key, relay.ID{2}))
			require.Len(w, bob.requests(time.Minute), 1)
		}
		t.Run(name+" after a restart", func(t *testing.T) {
			inWorld(t, false, nil, func(w *world) {
				bob := w.person(0).subscribe().logOut()
				w.restart()
				check(w, w.nodes[0], bob)
			})
		})
		t.Run(name+" with a wrapped Pusher", func(t *testing.T) {
			inWorld(t, false, wrapPusher, func(w *world) {
				bob := w.person(0).subscribe().logOut()
				w.restart()
				check(w, w.nodes[0], bob)
			})
		})
		t.Run(name+" at another node", func(t *testing.T) {
			inWorld(t, false, nil, func(w *world) {
				db := clustertest.New()
				w.nodes = []*relay.Server{w.start(&relay.Server{Cluster: db.Node()})}
				bob := w.person(0).subscribe().logOut()
				other := w.start(&relay.Server{Cluster: db.Node()})
				synctest.Wait()
				check(w, other, bob)
			})
		})
	}
}

func TestWrappedPusherPushesLetters(t *testing.T) {
	inWorld(t, false, wrapPusher, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		ann.send(bob, "quiet", client.Quiet())
		ann.send(bob, "hello")
		require.Equal(w, []shown{{"hello", 1}}, bob.pushes(time.Minute))
	})
}
