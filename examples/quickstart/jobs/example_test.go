//go:build long

package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"testing"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

// TestMain runs the examples in an empty directory, with a relay.
func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	dir, err := os.MkdirTemp("", "jobs")
	check(err)
	defer os.RemoveAll(dir)
	check(os.Chdir(dir))
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	n, err := node.New(node.Config{Identity: id, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}})
	check(err)
	defer n.Close()
	relayURL = n.URLs()[0]
	m.Run()
}

func Example() {
	main()
	// Output: read
}

func Example_batch() {
	ctx := context.Background()
	producer, stopProducer := start(ctx, "shop")
	defer stopProducer()
	worker, stopWorker := start(ctx, "warehouse")
	defer stopWorker()
	done := make(chan string, 100)
	go worker.Handle(ctx, func(_ context.Context, job *client.Letter) error {
		done <- job.Text()
		return nil
	}, client.MayRepeat(100))

	var err error
	var jobs []client.Outgoing
	for i := range 100 {
		order := fmt.Sprint("order-", i)
		options := []client.SendOption{client.IdempotencyKey(order), client.Until(client.Stored)}
		jobs = append(jobs, client.Outgoing{To: worker.Key(), Content: client.Text(order), Options: options})
	}
	_, err = producer.SendBatch(ctx, jobs)
	check(err)
	check(producer.Flush(ctx))

	for range 99 {
		<-done
	}
	fmt.Println(<-done)
	// Output: order-99
}
