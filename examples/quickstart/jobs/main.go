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
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/service"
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
		check(sell(ctx, shop, warehouse.Public(), os.Args[1:]))
	}
}

func sell(ctx context.Context, id *crypto.Identity, warehouse crypto.PublicKey, orders []string) error {
	// With SharedIdentity, several processes can use one key.
	c, err := dial.Connect(ctx, relayURL, id, &dial.Options{Configure: func(c *client.Config) { c.SharedIdentity = true }})
	if err != nil {
		return err
	}
	defer c.Close()
	svc := service.New(c, nil, nil) // it serves nobody
	for _, order := range orders {
		err := svc.Submit(ctx, warehouse, "ship", []byte(order), service.WithSendOptions(client.IdempotencyKey(order)))
		if err != nil {
			return fmt.Errorf("submit %s again later: %w", order, err)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute) // for this long, the request waits for a worker
	defer cancel()
	count, err := service.RequestJSON[int](ctx, svc, warehouse, "stock", "boxes")
	if err != nil {
		return err
	}
	fmt.Println(count, "boxes are in stock")
	return nil
}

func work(ctx context.Context, id *crypto.Identity, shop crypto.PublicKey) error {
	c, err := dial.Connect(ctx, relayURL, id, &dial.Options{Configure: func(c *client.Config) { c.Pool = true }})
	if err != nil {
		return err
	}
	svc := service.New(c, channel.Allow(shop), nil)
	svc.Handle("ship", ship)
	svc.Handle("stock", service.JSON(func(_ context.Context, _ *service.Request, item string) (int, error) {
		return map[string]int{"boxes": 12}[item], nil
	}))
	// This context outlasts a signal, so that Shutdown can let the running handlers finish.
	go svc.Run(context.Background(), client.Concurrently(8))

	select {
	case <-ctx.Done():
	case <-c.Done(): // the relay has refused this worker for good
		return c.Err()
	}
	stopping, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return c.Shutdown(stopping)
}

var ship = func(_ context.Context, job *service.Request) ([]byte, error) {
	if string(job.Body) == "unicorn" {
		return nil, errors.New("out of stock")
	}
	_, err := fmt.Printf("shipped %q\n", job.Body)
	return nil, err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
