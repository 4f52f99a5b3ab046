//go:build long

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/service"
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
	ctx := context.Background()
	shop, warehouse := identity("shop"), identity("warehouse")
	realShip := ship
	var hasPanicked atomic.Bool
	shipped := make(chan struct{}, 4)
	ship = func(ctx context.Context, job *service.Request) ([]byte, error) {
		if !hasPanicked.Swap(true) {
			panic("out of tape")
		}
		shipped <- struct{}{}
		return realShip(ctx, job)
	}
	working, stop := context.WithCancel(ctx)
	var worker sync.WaitGroup
	worker.Go(func() { check(work(working, warehouse, shop.Public())) })

	check(sell(ctx, shop, warehouse.Public(), []string{"order-1", "order-2"}))
	check(sell(ctx, shop, warehouse.Public(), []string{"order-2", "order-3"}))
	for range 3 {
		<-shipped
	}
	stop()
	worker.Wait()
	// Unordered output:
	// shipped "order-1"
	// shipped "order-2"
	// shipped "order-3"
	// 12 boxes are in stock
	// 12 boxes are in stock
}

func Example_headers() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := connect("scanner", nil)
	defer c.Close()
	svc, agent := service.New(c, channel.Allow(c.Key()), nil), c.Key()
	svc.Handle("scan", func(_ context.Context, r *service.Request) ([]byte, error) {
		return []byte(r.Header.Get("Traceparent")), nil
	})
	go svc.Run(ctx)
	traceparent := "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

	header := http.Header{}
	header.Set("Traceparent", traceparent) // or let a propagator inject it
	answer, err := svc.Request(ctx, agent, "scan", []byte("/home"), service.WithHeader(header))

	check(err)
	fmt.Println(string(answer) == traceparent)
	// Output: true
}

func Example_deadLetters() {
	ctx := context.Background()
	c := connect("printer", func(c *client.Config) { c.Pool = true })
	defer c.Close()
	office := connect("office", nil)
	defer office.Close()
	printed := make(chan []byte)
	var hasPaper atomic.Bool
	printer := service.New(c, channel.Allow(office.Key()), nil)
	printer.Handle("print", func(_ context.Context, job *service.Request) ([]byte, error) {
		if !hasPaper.Load() {
			return nil, errors.New("out of paper")
		}
		printed <- job.Body
		return nil, nil
	})
	go printer.Run(ctx, client.MaxAttempts(1))
	untilDone := service.WithSendOptions(client.Until(client.Read))
	err := service.New(office, nil, nil).Submit(ctx, c.Key(), "print", []byte("invoice"), untilDone)
	fmt.Println(errors.Is(err, client.ErrDiscarded))
	for stats := (relay.PoolStats{}); stats.Buried == 0; time.Sleep(time.Millisecond) { // the sender is told first
		stats, err = n.Server().PoolStats(ctx)
		check(err)
	}
	hasPaper.Store(true)

	for dead, err := range c.DeadLetters(ctx) {
		check(err)
		if job, err := service.Parse(dead); err == nil {
			fmt.Printf("%q %q: %v\n", job.Subject, job.Body, dead.Cause)
		}
		check(c.Revive(ctx, dead)) // or c.DeleteDead(ctx, dead)
	}

	fmt.Printf("printed %s\n", <-printed)
	// Output:
	// true
	// "print" "invoice": client: the job has failed at each of its attempts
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
