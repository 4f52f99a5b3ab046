package relaytest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// This is the body of a test. It needs no port, and in a synctest bubble it does not wait for the network's delays.
func ExampleNewPair() {
	var t *testing.T // the test's parameter

	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, 1)
		pair := relaytest.NewPair(t, &relaytest.PairOptions{Network: network})
		slow := relaytest.Faults{Delay: 300 * time.Millisecond}
		network.Set(slow, slow)
		network.Cut() // the clients reconnect by themselves

		if _, err := pair.Alice.Send(t.Context(), pair.Bob.Key(), client.Text("hello")); err != nil {
			t.Fatal(err)
		}
		for letter, err := range pair.Bob.Messages(t.Context()) {
			if err != nil || letter.Text() != "hello" {
				t.Errorf("Bob got %v, %v", letter, err)
			}
			break
		}
	})
}
