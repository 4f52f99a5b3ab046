package files_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/node"
)

// Alice leaves a file at the relay. Whoever gets its reference can read it.
func Example() {
	ctx := context.Background()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()
	alice, bob := connect(ctx, relay, newIdentity()), connect(ctx, relay, newIdentity())
	defer alice.Close()
	defer bob.Close()

	ref, err := files.Put(ctx, alice, strings.NewReader("tent, stove, map\n"), &files.Options{Name: "packing.txt"})
	check(err)
	text := ref.String() // has the file's key, so send it in a letter or a group's log

	received, err := files.ParseRef(text)
	check(err)
	file, err := files.Open(ctx, bob, received)
	check(err)
	defer file.Close()
	content, err := io.ReadAll(file)
	check(err) // until this succeeds, the content may be incomplete
	fmt.Printf("%s: %s", file.Name, content)

	check(files.Erase(ctx, alice, ref.Token()))
	// Output: packing.txt: tent, stove, map
}

// connect logs in at a relay in this process. For one elsewhere, see package dial.
func connect(ctx context.Context, relay *node.Node, id *crypto.Identity) *client.Client {
	c, err := client.New(ctx, &client.Config{Identity: id, Dial: relay.Dialer("brep")})
	check(err)
	return c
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
