package service_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/node"
)

func Example() {
	relay := exampleRelay()
	defer relay.Close()
	backend, agent := exampleClient(relay), exampleClient(relay)
	defer backend.Close()
	defer agent.Close()

	// The agent
	svc := service.New(agent, channel.Allow(backend.Key()), nil)
	svc.Handle("upper", func(_ context.Context, r *service.Request) ([]byte, error) {
		return bytes.ToUpper(r.Body), nil
	})
	go svc.Run(context.Background())

	// The backend
	caller := service.New(backend, nil, nil)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	answer, err := caller.Request(ctx, agent.Key(), "upper", []byte("hello"))
	check(err)
	fmt.Printf("%s\n", answer)

	_, err = caller.Request(ctx, agent.Key(), "lower", []byte("HELLO"))
	fmt.Println(err)
	// Output:
	// HELLO
	// service: remote error: "no handler for the subject \"lower\""
}

func exampleRelay() *node.Node {
	id, err := crypto.GenerateIdentity()
	check(err)
	relay, err := node.New(node.Config{
		Identity: id, InMemory: true, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}, Logger: slog.New(slog.DiscardHandler),
	})
	check(err)
	return relay
}

func exampleClient(relay *node.Node) *client.Client {
	id, err := crypto.GenerateIdentity()
	check(err)
	c, err := dial.Connect(context.Background(), relay.URLs()[0], id, nil)
	check(err)
	return c
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
