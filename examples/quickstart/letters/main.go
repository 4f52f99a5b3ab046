// Letters is the program of docs/client.md. The examples in its test are those of the client guides.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

var relayURL = "ws://127.0.0.1:8080"

func main() {
	ctx := context.Background()
	alice := connect(ctx, "alice.key", nil)
	defer alice.Close()
	bob := connect(ctx, "bob.key", nil)
	defer bob.Close()

	_, err := alice.Send(ctx, bob.Key(), client.Text("hello"))
	check(err)
	for letter, err := range bob.Messages(ctx) {
		check(err)
		if letter.From == alice.Key() {
			fmt.Println(letter.Protection, letter.Text()) // sealed hello
			break
		}
	}
}

func connect(ctx context.Context, keyFile string, configure func(*client.Config)) *client.Client {
	id, err := crypto.LoadOrCreateIdentity(keyFile)
	check(err)
	c, err := dial.Connect(ctx, relayURL, id, &dial.Options{Configure: configure})
	check(err)
	return c
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
