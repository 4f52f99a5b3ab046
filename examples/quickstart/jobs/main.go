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

func produce(ctx context.Context, id *crypto.Identity, pool crypto.PublicKey, orders []string) error {
	// With SharedIdentity, several producers can use one key.
	c, err := dial.Connect(ctx, relayURL, id, &dial.Options{Configure: func(c *client.Config) { c.SharedIdentity = true }})
	if err != nil {
		return err
	}
	defer c.Close()
	for _, order := range orders {
		_, err := c.Send(ctx, pool, client.Text(order), client.IdempotencyKey(order))
		if err != nil {
			return fmt.Errorf("send %s again later: %w", order, err)
		}
	}
	return nil
}

func work(ctx context.Context, id *crypto.Identity, producer crypto.PublicKey) error {
	c, err := dial.Connect(ctx, relayURL, id, &dial.Options{Configure: func(c *client.Config) { c.Pool = true }})
	if err != nil {
		return err
	}
	// This context outlasts a signal, so that Shutdown can let the running jobs finish.
	go c.Handle(context.Background(), func(ctx context.Context, job *client.Letter) error {
		if job.From != producer {
			return client.ErrDiscarded
		}
		return ship(ctx, job.Text())
	}, client.Concurrently(8))

	select {
	case <-ctx.Done():
	case <-c.Done(): // the relay has refused this worker for good
		return c.Err()
	}
	stopping, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return c.Shutdown(stopping)
}

var ship = func(_ context.Context, order string) error {
	if order == "unicorn" {
		return errors.New("out of stock")
	}
	_, err := fmt.Printf("shipped %q\n", order)
	return err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
