// This is the test that docs/start.md shows.

package app

import (
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestNoteToSelf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relayID, _ := crypto.GenerateIdentity()
		n, err := node.New(node.Config{Identity: relayID})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()

		me, _ := crypto.GenerateIdentity()
		c, err := client.New(t.Context(), &client.Config{Identity: me, Dial: n.Dialer("brep")})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Send(t.Context(), me.Public(), client.Text("hello")); err != nil {
			t.Fatal(err)
		}
		for letter, err := range c.Messages(t.Context()) {
			if err != nil || letter.Text() != "hello" {
				t.Fatal(letter, err)
			}
			break
		}
	})
}
