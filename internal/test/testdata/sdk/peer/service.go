package main

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

// serve serves one key. It returns the body and the headers of "ask" to the sender as a request for the subject in the header
// Subject, and those of "submit" as such a job.
func serve(c *client.Client, allowed string) {
	svc := service.New(c, channel.Allow(must(crypto.ParsePublicKey(allowed))), nil)
	svc.Handle("ask", func(ctx context.Context, r *service.Request) ([]byte, error) {
		return svc.Request(ctx, r.From, r.Header.Get("Subject"), r.Body, service.WithHeader(r.Header))
	})
	svc.Handle("submit", func(ctx context.Context, r *service.Request) ([]byte, error) {
		return nil, svc.Submit(ctx, r.From, r.Header.Get("Subject"), r.Body, service.WithHeader(r.Header))
	})
	go func() { _ = svc.Run(context.Background()) }()
}
