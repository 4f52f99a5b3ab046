package brepconn_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// A client learns why the relay has ended it: a second one has logged in with the same key.
func ExampleRelayError() {
	quiet := slog.New(slog.DiscardHandler)
	server := &relay.Server{Logger: quiet}
	defer server.Close()
	network := pipe.Listen()
	go server.Serve(network, brep.Dialect{Identity: newIdentity()})

	config := &client.Config{Identity: newIdentity(), Dial: network.Dial, Logger: quiet}
	first, err := client.New(context.Background(), config)
	check(err)
	defer first.Close()
	second, err := client.New(context.Background(), config)
	check(err)
	defer second.Close()

	<-first.Done()
	if ended, ok := errors.AsType[*brepconn.RelayError](first.Err()); ok {
		fmt.Println(ended.Code, ended.Final())
	}
	// Output: replaced true
}

func newIdentity() *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	check(err)
	return id
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
