package compat

// This file writes what the first seven releases lack: pools, envelopes, letters with letter keys, the record of former cards,
// the IDs of retained values, and the keys of relays in a client's store.

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/transport"
)

func writePoolStores(t *testing.T) {
	time.Sleep(time.Until(written))
	ctx := t.Context()
	require.NoError(t, os.WriteFile("tokens", []byte(neighbourToken+"\n"), 0o600))
	r := newPrivateRig(t, "relay")

	online, goOffline := context.WithCancel(ctx)
	cfg := r.withStore(producer, "producer")
	cfg.Dial = r.dialWhile(online)
	sender := must(r.login(cfg))
	writePool(t, r, sender)
	writeFormerCard(t, r, sender)

	recipient := must(r.login(r.withStore(reader, "reader")))
	require.NoError(t, recipient.PublishCard(ctx))
	require.NoError(t, recipient.Close())
	must(sender.Send(ctx, reader.Public(), client.Text("first at the relay")))
	must(sender.Send(ctx, reader.Public(), client.Text("second at the relay")))

	// A client that starts offline would not use a letter key, since it does not know whether the recipient can open that.
	goOffline()
	synctest.Wait()
	must(sender.Send(ctx, reader.Public(), client.Text("first in the outbox"), client.NoWait()))
	must(sender.Send(ctx, reader.Public(), client.Text("second in the outbox"), client.NoWait()))
	submit(t, service.New(sender, nil, nil), "queued", client.NoWait())
	require.NoError(t, sender.Close())

	writeRetainedValues(t, r)
	synctest.Wait()
	require.NoError(t, admin.New(admin.Config{Server: r.node.Server(), Store: r.db, Identity: relayID}).Backup(ctx, "backup"))
}

// dialWhile returns a dialer whose connections end with online, and which then fails.
func (r *privateRig) dialWhile(online context.Context) transport.Dialer {
	return func(ctx context.Context) (transport.Conn, error) {
		if online.Err() != nil {
			return nil, net.ErrClosed
		}
		conn := must(r.node.Dialer("brep")(ctx))
		context.AfterFunc(online, func() { _ = conn.Close(transport.CloseNormal, "") })
		return conn, nil
	}
}

// submit sends the pool a job, whose body is also its idempotency key.
func submit(t *testing.T, s *service.Service, body string, options ...client.SendOption) {
	options = append(options, client.IdempotencyKey(body))
	header := service.WithHeader(jobHeader)
	require.NoError(t, s.Submit(t.Context(), pool.Public(), "work", []byte(body), header, service.WithSendOptions(options...)))
}

// writePool leaves a job in each state, and a request. The body of each names its state.
func writePool(t *testing.T, r *privateRig, sender *client.Client) {
	worker := must(r.login(client.Config{Identity: pool, Token: neighbourToken, Pool: true}))
	require.NoError(t, worker.PublishCard(t.Context()))
	handlers := service.New(worker, channel.AllowAll, nil)
	handlers.Handle("work", func(_ context.Context, job *service.Request) ([]byte, error) {
		switch string(job.Body) {
		case "discarded":
			return nil, client.ErrDiscarded
		case "postponed":
			return nil, client.RetryAfter(90 * time.Minute) // until after the tests have opened the store
		case "dead":
			return nil, errors.New("the job has failed")
		}
		return nil, nil
	})
	go handlers.Run(t.Context(), client.MaxAttempts(2))

	jobs := service.New(sender, nil, nil)
	for _, body := range []string{"finished", "discarded", "postponed", "dead"} {
		submit(t, jobs, body, client.NoWait())
	}
	time.Sleep(time.Minute)
	require.NoError(t, worker.Close())
	submit(t, jobs, "waiting")

	// The request stays at the relay when its caller stops waiting.
	ctx, cancel := context.WithDeadline(t.Context(), written.Add(3*time.Hour))
	time.AfterFunc(time.Minute, cancel)
	_, err := jobs.Request(ctx, pool.Public(), "work", []byte("requested"), service.WithHeader(jobHeader))
	require.ErrorIs(t, err, service.ErrOutcomeUnknown)
}

// writeFormerCard leaves a letter for a card with random keys, which only the relay's record of former cards still has.
func writeFormerCard(t *testing.T, r *privateRig, sender *client.Client) {
	cfg := r.withStore(sharer, t.TempDir())
	single := must(r.login(cfg))
	require.NoError(t, single.PublishCard(t.Context()))
	require.NoError(t, single.Close())
	must(sender.Send(t.Context(), sharer.Public(), client.Text("to the former card")))

	cfg.SharedIdentity = true
	cfg.GroupsOnly = true // leaves the letter at the relay
	shared := must(r.login(cfg))
	require.NoError(t, shared.PublishCard(t.Context()))
	require.NoError(t, shared.Close())
}

// writeRetainedValues retains two values in turn, and saves the frame of the first in the file "publication".
func writeRetainedValues(t *testing.T, r *privateRig) {
	publications := make(chan []byte, 2)
	dial := func(ctx context.Context) (transport.Conn, error) {
		conn, err := r.node.Dialer("brep")(ctx)
		return publicationTap{conn, publications}, err
	}
	publisher := must(r.login(client.Config{Identity: producer, Token: neighbourToken, Secondary: true, Dial: dial}))
	must(publisher.Publish(t.Context(), "lamp", []byte("off"), client.Retain()))
	must(publisher.Publish(t.Context(), "lamp", []byte("on"), client.Retain()))
	time.Sleep(time.Minute)
	require.NoError(t, publisher.Close())
	require.NoError(t, os.WriteFile("publication", <-publications, 0o600))
}

// A publicationTap is a connection that reports the PUBLISH frames that are written to it.
type publicationTap struct {
	transport.Conn
	frames chan<- []byte
}

func (c publicationTap) Write(kind transport.Kind, msgs [][]byte) (int, error) {
	for _, msg := range msgs {
		if f, err := frame.DecodeBrep(msg); err == nil && f.Type == frame.TypePublish {
			c.frames <- f.Append(nil)
		}
	}
	return c.Conn.Write(kind, msgs)
}
