package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func ExampleConfig_private() {
	dir, err := os.MkdirTemp("", "sotto")
	check(err)
	defer os.RemoveAll(dir)
	const token = "4f1c9a7e0b3d5862c7e1a94d20b6f835"
	check(os.WriteFile(dir+"/tokens", []byte(token), 0o600))
	id, err := crypto.GenerateIdentity()
	check(err)

	members, err := access.Open(access.Config{TokenFile: dir + "/tokens"})
	check(err)
	n, err := node.New(node.Config{Identity: id, Access: members})
	check(err)
	defer n.Close()

	host := httptest.NewServer(n.Handler())
	defer host.Close()
	ctx, url := context.Background(), host.URL
	me, err := crypto.GenerateIdentity()
	check(err)
	_, err = dial.Connect(ctx, url, me, nil)
	fmt.Println("without a token:", err == nil)

	c, err := dial.Connect(ctx, url, me, &dial.Options{Token: token})
	check(err)
	defer c.Close()
	fmt.Println("with one:", c.Err() == nil)
	// Output:
	// without a token: false
	// with one: true
}

func ExampleConfig_wake() {
	id, err := crypto.GenerateIdentity()
	check(err)
	push := func(ctx context.Context, user crypto.PublicKey) error {
		slog.InfoContext(ctx, "sending a push notification", "user", user)
		return nil
	}

	n, err := node.New(node.Config{Identity: id, Wake: func(ctx context.Context, a relay.Address) error {
		if key, ok := a.Key(); ok && a.Realm == relay.RealmBrep {
			return push(ctx, key)
		}
		return nil
	}})
	check(err)
	defer n.Close()
}
