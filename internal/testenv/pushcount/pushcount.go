// Package pushcount gives tests a relay.Pusher that counts pushes instead of sending them.
package pushcount

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// New returns a Pusher for the relay with the given identity, which adds each push to count.
func New(t testing.TB, identity *crypto.Identity, count *atomic.Int64) relay.Pusher {
	t.Helper()
	pusher, err := webpush.New(identity, webpush.Options{Contact: "mailto:ops@example.org"})
	if err != nil {
		t.Fatal(err)
	}
	return newCounter(pusher, pusher.Send, count)
}

// The type parameters of a counter stand for types that are internal to the relay.
type counter[S, M any] struct {
	relay.Pusher
	count *atomic.Int64
}

func newCounter[S, M any](p relay.Pusher, _ func(context.Context, S, [32]byte, M, int) error, n *atomic.Int64) counter[S, M] {
	return counter[S, M]{p, n}
}

func (c counter[S, M]) Send(context.Context, S, [32]byte, M, int) error {
	c.count.Add(1)
	return nil
}
