// Jobs is the program of docs/services.md. It needs a relay at relayURL.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/state"
)

var relayURL = "ws://127.0.0.1:8080"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// On separate machines, each has only its own key file, and the other's public key.
	shop, err := crypto.LoadOrCreateIdentity("shop.key")
	check(err)
	warehouse, err := crypto.LoadOrCreateIdentity("warehouse.key")
	check(err)
	if len(os.Args) == 1 {
		check(work(ctx, warehouse, shop.Public()))
	} else {
		check(produce(ctx, shop, warehouse.Public(), os.Args[1:]))
	}
}

func produce(ctx context.Context, id *crypto.Identity, worker crypto.PublicKey, orders []string) error {
	c, shutdown := connect(ctx, id, "shop-state")
	for _, order := range orders {
		_, err := c.Send(ctx, worker, client.Text(order), client.IdempotencyKey(order))
		if err != nil {
			return errors.Join(fmt.Errorf("send %s again later: %w", order, err), shutdown())
		}
	}
	return shutdown()
}

func work(ctx context.Context, id *crypto.Identity, producer crypto.PublicKey) error {
	c, shutdown := connect(ctx, id, "warehouse-state")
	stopped := make(chan error, 1)
	go func() {
		// This context outlasts a signal, so that Shutdown can let the running job finish.
		stopped <- c.Handle(context.Background(), func(ctx context.Context, job *client.Letter) error {
			if job.From != producer {
				return client.ErrDiscarded
			}
			return attempt(ctx, job)
		})
	}()
	select {
	case err := <-stopped: // exit, so that a supervisor starts the worker again
		return errors.Join(err, shutdown())
	case <-ctx.Done():
		return shutdown()
	}
}

// attempt retries a job that fails or panics, and gives it up after ten attempts.
func attempt(ctx context.Context, job *client.Letter) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		if err == nil || ctx.Err() != nil { // after a cancellation, the relay still has the job
			return
		}
		log.Printf("attempt %d at %q: %v", job.Attempt, job.Text(), err)
		err = client.RetryAfter(time.Duration(job.Attempt) * time.Second)
		if job.Attempt >= 10 {
			err = client.ErrDiscarded
		}
	}()
	return ship(ctx, job.Text())
}

var ship = func(_ context.Context, order string) error {
	_, err := fmt.Printf("shipped %q\n", order)
	return err
}

func connect(ctx context.Context, id *crypto.Identity, dir string) (c *client.Client, shutdown func() error) {
	store, err := state.Open(dir)
	check(err)
	config, err := dial.Config(relayURL, id, nil)
	check(err)
	config.Store = store
	c, err = client.New(ctx, config) // waits for a relay that is down
	check(err)
	return c, func() error {
		stopping, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		return errors.Join(c.Shutdown(stopping), store.Close())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
