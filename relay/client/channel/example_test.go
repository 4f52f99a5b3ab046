package channel_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func Example() {
	ctx := context.Background()
	url, stopRelay := exampleRelay()
	defer stopRelay()
	bob, bobKey, stopBob := exampleUser(url)
	defer stopBob()
	aliceID, err := crypto.GenerateIdentity()
	check(err)
	aliceKey := aliceID.Public()

	c, err := dial.Connect(ctx, url, aliceID, nil)
	check(err)
	defer c.Close()
	alice := channel.New(c, nil)
	defer alice.Close()

	// Bob
	l, err := bob.Listen(ctx, "moves", channel.Allow(aliceKey))
	check(err)

	// Alice
	out, err := alice.Dial(ctx, bobKey, "moves")
	check(err)
	check(out.Send(ctx, []byte("e2e4")))
	check(out.Close()) // waits until Bob's process has it

	// Bob
	in, err := l.Accept(ctx)
	check(err)
	defer in.Close()
	for {
		message, err := in.Receive(ctx)
		if err == io.EOF {
			break
		}
		check(err)
		fmt.Printf("%s\n", message)
	}
	// Output: e2e4
}

func ExampleMux_Call() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	url, stopRelay := exampleRelay()
	defer stopRelay()
	alice, aliceKey, stopAlice := exampleUser(url)
	defer stopAlice()
	bob, bobKey, stopBob := exampleUser(url)
	defer stopBob()

	// Bob
	l, err := bob.Listen(ctx, "upper", channel.Allow(aliceKey))
	check(err)
	go l.Serve(func(ctx context.Context, from crypto.PublicKey, request []byte) ([]byte, error) {
		return bytes.ToUpper(request), nil
	})

	// Alice
	response, err := alice.Call(ctx, bobKey, "upper", []byte("hello"))
	check(err)
	fmt.Printf("%s\n", response)

	_, err = alice.Call(ctx, bobKey, "lower", []byte("HELLO"))
	fmt.Println(errors.Is(err, channel.ErrNotDelivered), errors.Is(err, channel.ErrNotHere))
	// Output:
	// HELLO
	// true true
}

func exampleRelay() (url string, stop func() error) {
	id, err := crypto.GenerateIdentity()
	check(err)
	relay, err := node.New(node.Config{
		Identity: id, InMemory: true, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}, Logger: slog.New(slog.DiscardHandler),
	})
	check(err)
	return relay.URLs()[0], relay.Close
}

func exampleUser(url string) (_ *channel.Mux, _ crypto.PublicKey, stop func()) {
	id, err := crypto.GenerateIdentity()
	check(err)
	c, err := dial.Connect(context.Background(), url, id, nil)
	check(err)
	mux := channel.New(c, nil)
	return mux, id.Public(), func() {
		mux.Close()
		c.Close()
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
