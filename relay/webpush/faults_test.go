package webpush

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/push"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// A slowNode takes a minute to read the subscriptions.
type slowNode struct{ *clustertest.Node }

func (n slowNode) State() inbox.State { return slowState{n.Node.State()} }

type slowState struct{ inbox.State }

func (s slowState) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	if bucket == push.Bucket {
		time.Sleep(time.Minute)
	}
	return s.State.Range(ctx, bucket, from)
}

func TestWaitingPushOutlastsALostMembership(t *testing.T) {
	var nodes []*clustertest.Node
	inWorld(t, true, func(s *relay.Server) {
		nodes = append(nodes, s.Cluster.(*clustertest.Node))
		s.Cluster = slowNode{nodes[len(nodes)-1]}
	}, func(w *world) {
		ann, cat, bob := w.person(0), w.person(0).subscribe(), w.person(0).subscribe().logOut()
		for i := range 7 {
			ann.send(bob, strconv.Itoa(i))
		}
		nodes[ann.node].Disconnect()
		require.NoError(w, cat.Erase(w.Context()))
		nodes[ann.node].Reconnect()
		require.Equal(w, []shown{{"6", 2}}, bob.pushes(5 * time.Minute)[5:])

		ann.send(cat.logOut(), "erased while the node was away")
		require.Empty(w, cat.requests(time.Minute))
	})
}

func TestShutdownSendsWhatFollowsARunningRequest(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		bob.answerWith(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second / 2) })
		ann.send(bob, "first")
		ann.send(bob, "last")
		ann.Close()
		w.restart()
		require.Equal(w, []shown{{"first", 1}, {"last", 1}}, bob.pushes(0))
	})
}

func TestPushIsGivenUpAfterRepeated429(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		bob.answerWith(status(http.StatusTooManyRequests))
		ann.send(bob, "1")
		require.Equal(w, 4, len(bob.requests(170*time.Second)))
		ann.send(bob, "2")
		require.Empty(w, bob.requests(0), "the last pause holds too")
		require.Equal(w, 4, len(bob.requests(time.Hour)))
	})
}

func TestSpellingsOfAHostShareItsLimit(t *testing.T) {
	testenv.Long(t)
	inWorld(t, false, nil, func(w *world) {
		var requests int
		ann := w.person(0)
		for i := range 50 {
			p := w.person(0)
			p.endpoint = fmt.Sprint("http://", []string{"slow.test", "SLOW.test", "slow.test:80"}[i%3], "/", i)
			p.answerWith(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
			p.subscribe().Close()
			ann.send(p, "hangs")
			requests += len(p.requests(time.Second / 10))
		}
		require.Equal(w, 48, requests)
	})
}

// A mutableConn loses all that is written once it is muted, as when a firewall has forgotten the connection.
type mutableConn struct {
	net.Conn
	muted atomic.Bool
}

func (c *mutableConn) Write(b []byte) (int, error) {
	if c.muted.Load() {
		return io.Discard.Write(b)
	}
	return c.Conn.Write(b)
}

// All requests to a service share one connection of HTTP/2, and their timeouts do not close it.
func TestDeadConnectionIsReplaced(t *testing.T) {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	inWorld(t, false, nil, func(w *world) {
		listener, conns := relaytest.NewListener(), make(chan *mutableConn, 100)
		service := &http.Server{Handler: w, Protocols: &protocols}
		go func() { _ = service.Serve(listener) }()
		defer service.Close()
		s := w.nodes[0].Push.(*sender)
		s.transport.Protocols = &protocols
		s.guard.dial = func(ctx context.Context, _ *net.Dialer, network, address string) (net.Conn, error) {
			conn, err := listener.Dial(ctx, network, address)
			c := &mutableConn{Conn: conn}
			conns <- c
			return c, err
		}
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		ann.send(bob, "connects")
		(<-conns).muted.Store(true)
		ann.send(bob, "repeated")
		for range 6 { // other pushes keep the connection from being idle
			time.Sleep(30 * time.Second)
			ann.send(w.person(0).subscribe().logOut(), "other")
		}
		require.Equal(w, []shown{{"connects", 1}, {"repeated", 1}}, bob.pushes(0))
	})
}

func TestShutdownClosesTheConnectionsToServices(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		conns := make(chan net.Conn, 1)
		w.nodes[0].Push.(*sender).guard.dial = func(ctx context.Context, _ *net.Dialer, network, address string) (net.Conn, error) {
			conn, err := w.service.Dial(ctx, network, address)
			conns <- conn
			return conn, err
		}
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		ann.send(bob, "connects")
		require.NoError(w, w.nodes[0].Shutdown(w.Context()))
		_, err := (<-conns).Write([]byte("\r\n"))
		require.Error(w, err)
	})
}

// An unreadableState cannot list the subscriptions before a time.
type unreadableState struct {
	inbox.State
	until time.Time
}

func (s unreadableState) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	if bucket == push.Bucket && time.Now().Before(s.until) {
		return func(yield func(inbox.Item, error) bool) { yield(inbox.Item{}, errors.New("input/output error")) }
	}
	return s.State.Range(ctx, bucket, from)
}

func TestSubscriptionsOutlastAFailedReadAtTheStart(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		bob := w.person(0).subscribe().logOut()
		w.state = unreadableState{w.state, time.Now().Add(5 * time.Second)}
		w.restart()
		w.person(0).send(bob, "hello")
		require.Equal(w, []shown{{"hello", 1}}, bob.pushes(time.Minute))
	})
}
