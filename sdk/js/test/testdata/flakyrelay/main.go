// Flakyrelay is a relay whose policy fails on request, for outage.test.ts. It prints its address, and runs until its
// standard input ends. POST /down starts the failures, and POST /up ends them.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
)

var down atomic.Bool

func consult[T any](context.Context, T) error {
	if !down.Load() {
		return nil
	}
	return errors.New("the database is down")
}

func main() {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		log.Fatal(err)
	}
	send, join := consult[relay.SendInfo], consult[relay.JoinInfo]
	n, err := node.New(node.Config{
		Identity: id,
		Logger:   slog.New(slog.DiscardHandler),
		Policy:   relay.Policy{Send: send, Publish: send, Join: join, Subscribe: join},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()
	mux := http.NewServeMux()
	mux.Handle("/", n.Handler())
	mux.HandleFunc("POST /down", func(http.ResponseWriter, *http.Request) { down.Store(true) })
	mux.HandleFunc("POST /up", func(http.ResponseWriter, *http.Request) { down.Store(false) })
	fmt.Println(httptest.NewServer(mux).Listener.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
}
