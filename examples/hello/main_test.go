//go:build long

package main

import (
	"testing"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestHello(t *testing.T) {
	pair := relaytest.NewPair(t, nil) // a relay and two clients, which end with the test
	if _, err := pair.Alice.Send(t.Context(), pair.Bob.Key(), client.Text("hello")); err != nil {
		t.Fatal(err)
	}
	for letter, err := range pair.Bob.Messages(t.Context()) {
		if err != nil || letter.Text() != "hello" {
			t.Fatal(letter, err)
		}
		break
	}
}
