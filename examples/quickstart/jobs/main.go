// Jobs is the program of docs/services.md. It needs a relay at relayURL.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/state"
)

var relayURL = "ws://127.0.0.1:8080"

func main() {
	ctx := context.Background()
	producer, stopProducer := start(ctx, "producer")
	defer stopProducer()
	worker, stopWorker := start(ctx, "worker")
	defer stopWorker()

	go worker.Handle(ctx, func(ctx context.Context, job *client.Letter) error {
		if job.From != producer.Key() {
			return client.ErrDiscarded
		}
		if job.Text() == "unlock" && job.Attempt < 2 { // as if the lock were busy
			return client.RetryAfter(100 * time.Millisecond)
		}
		return nil // the job is done, and is acknowledged
	})

	receipt, err := producer.Send(ctx, worker.Key(), client.Text("unlock"),
		client.Deadline(time.Now().Add(time.Minute)),
		client.IdempotencyKey("visit-17"),
		client.Until(client.Read))
	check(err)
	fmt.Println(receipt.Status) // read
}

func start(ctx context.Context, name string) (c *client.Client, stop func()) {
	id, err := crypto.LoadOrCreateIdentity(name + ".key")
	check(err)
	store, err := state.Open(name + "-state")
	check(err)
	c, err = dial.Connect(ctx, relayURL, id, &dial.Options{Configure: func(config *client.Config) {
		config.Store = store
		config.SealedOnly = true
	}})
	check(err)
	return c, func() {
		stopping, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		check(c.Shutdown(stopping))
		check(store.Close())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
