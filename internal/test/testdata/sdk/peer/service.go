package main

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

// serve runs a service for one key. For a request with the subject "ask", it sends the body and headers back to the sender as
// a new request, whose subject is in the header Subject. For "submit", it sends them back as a job in the same way.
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
