//go:build long

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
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

func connect(name string, configure func(*client.Config)) *client.Client {
	c, err := dial.Connect(context.Background(), relayURL, identity(name), &dial.Options{Configure: configure})
	check(err)
	return c
}

func Example() {
	shop, warehouse := identity("shop"), identity("warehouse")
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	check(produce(ctx, shop, warehouse.Public(), []string{"order-1", "order-2"}))
	check(produce(ctx, shop, warehouse.Public(), []string{"order-2", "order-3"}))

	realShip := ship
	var hasPanicked atomic.Bool
	var shipped atomic.Int32
	ship = func(ctx context.Context, order string) error {
		if !hasPanicked.Swap(true) {
			panic("out of boxes")
		}
		if shipped.Add(1) == 3 {
			stop()
		}
		return realShip(ctx, order)
	}
	check(work(ctx, warehouse, shop.Public()))
	// Unordered output:
	// shipped "order-1"
	// shipped "order-2"
	// shipped "order-3"
}

func Example_deadLetters() {
	ctx := context.Background()
	c := connect("printer", func(c *client.Config) { c.Pool = true })
	defer c.Close()
	printed := make(chan string)
	var hasPaper atomic.Bool
	go c.Handle(ctx, func(_ context.Context, job *client.Letter) error {
		if !hasPaper.Load() {
			return errors.New("out of paper")
		}
		printed <- job.Text()
		return nil
	}, client.MaxAttempts(1))
	office := connect("office", nil)
	defer office.Close()
	_, err := office.Send(ctx, c.Key(), client.Text("invoice"), client.Until(client.Read))
	fmt.Println(errors.Is(err, client.ErrDiscarded))
	for stats := (relay.PoolStats{}); stats.Buried == 0; time.Sleep(time.Millisecond) { // the sender is told first
		stats, err = n.Server().PoolStats(ctx)
		check(err)
	}
	hasPaper.Store(true)

	for dead, err := range c.DeadLetters(ctx) {
		check(err)
		fmt.Printf("%q: %v\n", dead.Text(), dead.Cause)
		check(c.Revive(ctx, dead)) // or c.DeleteDead(ctx, dead)
	}

	fmt.Println("printed", <-printed)
	// Output:
	// true
	// "invoice": client: the job has failed at each of its attempts
	// printed invoice
}

func Example_batch() {
	ctx := context.Background()
	c := connect("importer", nil)
	defer c.Close()
	pool, orders := identity("archive").Public(), []string{"order-1", "order-2"}

	var jobs []client.Outgoing
	for _, order := range orders {
		options := []client.SendOption{client.IdempotencyKey(order)}
		jobs = append(jobs, client.Outgoing{To: pool, Content: client.Text(order), Options: options})
	}
	accepted, err := c.SendBatch(ctx, jobs)
	if err != nil {
		fmt.Println("send these again later:", orders[len(accepted):], err)
	}
	check(c.Flush(ctx))

	list, err := n.Admin().Inboxes(ctx, 100)
	check(err)
	for _, queue := range list.Inboxes {
		if queue.Address == relay.KeyAddress(pool) {
			fmt.Println(queue.Messages, "jobs wait, the oldest for", time.Since(queue.Oldest).Truncate(time.Minute))
		}
	}
	// Output: 2 jobs wait, the oldest for 0s
}
