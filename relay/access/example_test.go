package access_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

// A private relay admits only the keys in a file.
func Example() {
	ctx, quiet := context.Background(), slog.New(slog.DiscardHandler)
	member, stranger := newIdentity(), newIdentity()
	dir, err := os.MkdirTemp("", "access")
	check(err)
	defer os.RemoveAll(dir)
	keys := filepath.Join(dir, "keys")
	check(os.WriteFile(keys, []byte(member.Public().String()+"\n"), 0o600))

	members, err := access.Open(access.Config{KeyFile: keys, Logger: quiet})
	check(err)
	relay, err := node.New(node.Config{Identity: newIdentity(), Access: members, Logger: quiet})
	check(err)
	defer relay.Close()

	for _, id := range []*crypto.Identity{member, stranger} {
		c, err := client.New(ctx, &client.Config{Identity: id, Dial: relay.Dialer("brep")})
		if err != nil {
			fmt.Println("refused")
			continue
		}
		fmt.Println("admitted")
		check(c.Close())
	}
	// Output:
	// admitted
	// refused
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
