package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// sendJob takes a recipient, an idempotency key and a deadline in ms. It sends the key as text, and says how that has ended.
func sendJob(ctx context.Context, c *client.Client, argument string) ([]byte, error) {
	var to, key string
	var millis int64
	must(fmt.Sscan(argument, &to, &key, &millis))
	_, err := c.Send(ctx, must(crypto.ParsePublicKey(to)), client.Text(key),
		client.IdempotencyKey(key), client.Deadline(time.UnixMilli(millis)), client.Until(client.Read))
	if errors.Is(err, client.ErrDeadline) {
		return []byte("late"), nil
	}
	return []byte("read"), err
}

// work answers each letter with its text and its deadline in ms.
func work(c *client.Client) {
	_ = c.Handle(context.Background(), func(ctx context.Context, l *client.Letter) error {
		_, err := c.Send(ctx, l.From, client.Text(fmt.Sprintf("%s %d", l.Data, l.Deadline.UnixMilli())))
		return err
	})
}
