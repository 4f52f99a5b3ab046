package admin_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/node"
)

func ExampleAdmin_Ban() {
	ctx := context.Background()
	identity, err := crypto.GenerateIdentity()
	if err != nil {
		log.Fatal(err)
	}
	n, err := node.New(node.Config{Identity: identity, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	eve := admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: "eve"}}
	banned, err := n.Admin().Ban(ctx, eve, 24*time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(banned.Kicked.Sessions, "sessions ended")
	// Output: 0 sessions ended
}
