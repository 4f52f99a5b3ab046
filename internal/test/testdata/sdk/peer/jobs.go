package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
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

// joinPool starts a worker of the identity with the given seed, which allows three attempts. It answers each attempt
// with the job's text and the attempt's number, and fails if the text is "fails".
func joinPool(url, seed string) {
	ctx := context.Background()
	config := must(dial.Config(url, must(crypto.IdentityFromSeed(must(hex.DecodeString(seed)))), nil))
	config.Pool = true
	c := must(client.New(ctx, config))
	handle := func(ctx context.Context, l *client.Letter) error {
		_, err := c.Send(ctx, l.From, client.Text(fmt.Sprintf("%s %d", l.Data, l.Attempt)))
		if string(l.Data) == "fails" {
			return client.RetryAfter(time.Millisecond)
		}
		return err
	}
	go func() { _ = c.Handle(ctx, handle, client.MaxAttempts(3)) }()
}
