//go:build long

package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

var n *node.Node

// TestMain runs the examples in an empty directory, with a relay.
func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	dir, err := os.MkdirTemp("", "jobs")
	check(err)
	defer os.RemoveAll(dir)
	check(os.Chdir(dir))
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	db, err := disk.Open("relay-data", nil)
	check(err)
	defer db.Close()
	n, err = node.New(node.Config{Identity: id, Store: db, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}})
	check(err)
	defer n.Close()
	relayURL = n.URLs()[0]
	m.Run()
}

func identity(name string) *crypto.Identity {
	id, err := crypto.LoadOrCreateIdentity(name + ".key")
	check(err)
	return id
}

func Example() {
	shop, warehouse := identity("shop"), identity("warehouse")
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	check(produce(ctx, shop, warehouse.Public(), []string{"order-1", "order-2"}))
	check(produce(ctx, shop, warehouse.Public(), []string{"order-2", "order-3"}))

	realShip, hasPanicked := ship, false
	ship = func(ctx context.Context, order string) error {
		if !hasPanicked {
			hasPanicked = true
			panic("out of boxes")
		}
		if order == "order-3" {
			stop()
		}
		return realShip(ctx, order)
	}
	check(work(ctx, warehouse, shop.Public()))
	// Output:
	// shipped "order-1"
	// shipped "order-2"
	// shipped "order-3"
}

func Example_batch() {
	ctx := context.Background()
	c, shutdown := connect(ctx, identity("importer"), "batch-state")
	worker, orders := identity("archive").Public(), []string{"order-1", "order-2"}

	var jobs []client.Outgoing
	for _, order := range orders {
		options := []client.SendOption{client.IdempotencyKey(order)}
		jobs = append(jobs, client.Outgoing{To: worker, Content: client.Text(order), Options: options})
	}
	accepted, err := c.SendBatch(ctx, jobs)
	if err != nil {
		fmt.Println("send these again later:", orders[len(accepted):], err)
	}

	check(shutdown())
	list, err := n.Admin().Inboxes(ctx, 100)
	check(err)
	for _, queue := range list.Inboxes {
		if queue.Address == relay.KeyAddress(worker) {
			fmt.Println(queue.Messages, "jobs wait, the oldest for", time.Since(queue.Oldest).Truncate(time.Minute))
		}
	}
	// Output: 2 jobs wait, the oldest for 0s
}
