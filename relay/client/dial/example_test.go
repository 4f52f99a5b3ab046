package dial_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

func ExampleConnect() {
	ctx := context.Background()
	me, err := crypto.LoadOrCreateIdentity("me.key")
	if err != nil {
		log.Fatal(err)
	}
	c, err := dial.Connect(ctx, "wss://relay.example/sotto/", me, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for letter, err := range c.Messages(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(letter.From, letter.Text())
	}
}

func ExampleConfig() {
	ctx := context.Background()
	me, err := crypto.LoadOrCreateIdentity("me.key")
	if err != nil {
		log.Fatal(err)
	}
	config, err := dial.Config("wss://relay.example/sotto/", me, nil)
	if err != nil {
		log.Fatal(err)
	}
	config.Trust = handshake.NewFileTrust("known_relays")
	c, err := client.New(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}

func ExampleOptions() {
	ctx := context.Background()
	me, err := crypto.LoadOrCreateIdentity("me.key")
	if err != nil {
		log.Fatal(err)
	}
	c, err := dial.Connect(ctx, "wss://relay.example", me, &dial.Options{Token: os.Getenv("SOTTO_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
}
