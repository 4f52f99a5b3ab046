// Flakyrelay is a relay whose policy fails on request, for outage.test.ts. It prints its address, and runs until its
// standard input ends. POST /down starts the failures, and POST /up ends them. POST /blip causes two, which
// is enough for one refusal. POST /store-blip does the same to the inbox.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
)

var failuresLeft atomic.Int64

func consult[T any](context.Context, T) error {
	if failuresLeft.Add(-1) < 0 {
		return nil
	}
	time.Sleep(20 * time.Millisecond) // so that further messages are on their way
	return errors.New("the database is down")
}

// A flakyStore is an inbox in memory whose next puts can be made to fail.
type flakyStore struct {
	*inbox.Memory
	failuresLeft atomic.Int64
}

func (s *flakyStore) Inbox() inbox.Store { return s }
func (s *flakyStore) State() inbox.State { return nil }

func (s *flakyStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if s.failuresLeft.Add(-1) >= 0 {
		done(inbox.Result{Err: errors.New("the database is down")})
		return
	}
	s.Memory.Put(ctx, e, q, done)
}

func main() {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		log.Fatal(err)
	}
	send, join := consult[relay.SendInfo], consult[relay.JoinInfo]
	store := &flakyStore{Memory: inbox.NewMemory(nil)}
	n, err := node.New(node.Config{
		Identity: id,
		Store:    store,
		Logger:   slog.New(slog.DiscardHandler),
		Policy:   relay.Policy{Send: send, Publish: send, Join: join, Subscribe: join},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()
	mux := http.NewServeMux()
	mux.Handle("/", n.Handler())
	mux.HandleFunc("POST /down", func(http.ResponseWriter, *http.Request) { failuresLeft.Store(math.MaxInt64) })
	mux.HandleFunc("POST /blip", func(http.ResponseWriter, *http.Request) { failuresLeft.Store(2) })
	mux.HandleFunc("POST /store-blip", func(http.ResponseWriter, *http.Request) { store.failuresLeft.Store(2) })
	mux.HandleFunc("POST /up", func(http.ResponseWriter, *http.Request) {
		failuresLeft.Store(0)
		store.failuresLeft.Store(0)
	})
	fmt.Println(httptest.NewServer(mux).Listener.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
}
