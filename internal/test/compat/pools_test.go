//go:build long || medium

package compat

// These tests read what testdata/pools_test.go wrote.

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/transport"
)

// withPools runs a test for the store and for the backup of each release.
func withPools(t *testing.T, test func(context.Context, *testing.T, *privateRig)) {
	eachStore(t, WithPools, "pools", func(ctx context.Context, t *testing.T, dir string, _ <-chan []byte) {
		test(ctx, t, newPrivateRig(t, dir))
	})
}

// A run is one call of a worker's handler.
type run struct {
	body      string
	attempt   int
	isRequest bool
}

// startWorker starts a worker of the pool. The function that it returns waits for a while, and returns the new runs.
func (r *privateRig) startWorker(ctx context.Context) (runsWithin func(time.Duration) []run) {
	runs := make(chan run, 16)
	worker := must(r.login(client.Config{Identity: pool, Token: neighbourToken, Pool: true}))
	handlers := service.New(worker, channel.Allow(producer.Public()), nil)
	handlers.Handle("work", func(ctx context.Context, job *service.Request) ([]byte, error) {
		assert.Equal(r.t, jobHeader, job.Header)
		deadline, _ := ctx.Deadline()
		runs <- run{body: string(job.Body), attempt: job.Attempt, isRequest: deadline.Equal(written.Add(3 * time.Hour))}
		return nil, nil
	})
	go handlers.Run(context.WithoutCancel(ctx)) // ends with the worker

	return func(d time.Duration) (all []run) {
		time.Sleep(d)
		for range len(runs) {
			all = append(all, <-runs)
		}
		return all
	}
}

func TestReleasedJobsOfPool(t *testing.T) {
	withPools(t, func(ctx context.Context, t *testing.T, r *privateRig) {
		runsWithin := r.startWorker(ctx)
		assert.Equal(t, []run{{"waiting", 1, false}, {"requested", 1, true}}, runsWithin(time.Minute))
		must(r.login(r.withStore(producer, "producer")))
		assert.Equal(t, []run{{"queued", 1, false}}, runsWithin(time.Minute))
		assert.Equal(t, []run{{"postponed", 2, false}}, runsWithin(30*time.Minute))
	})
}

func TestReleasedFinishedJobs(t *testing.T) {
	withPools(t, func(ctx context.Context, t *testing.T, r *privateRig) {
		runsWithin := r.startWorker(ctx)
		runsWithin(time.Minute)

		sender := must(r.login(client.Config{Identity: producer, Token: neighbourToken}))
		repeat := func(key string) error {
			options := service.WithSendOptions(client.IdempotencyKey(key), client.Until(client.Read))
			return service.New(sender, nil, nil).Submit(ctx, pool.Public(), "work", []byte(key), options)
		}
		assert.NoError(t, repeat("finished"))
		assert.ErrorIs(t, repeat("discarded"), client.ErrDiscarded)
		assert.Empty(t, runsWithin(time.Minute))
	})
}

func TestReleasedDeadJob(t *testing.T) {
	withPools(t, func(ctx context.Context, t *testing.T, r *privateRig) {
		runsWithin := r.startWorker(ctx)
		runsWithin(time.Minute)

		operator := must(r.login(client.Config{Identity: pool, Token: neighbourToken, SharedIdentity: true, Secondary: true}))
		var dead []*client.Letter
		for l, err := range operator.DeadLetters(ctx) {
			dead = append(dead, must(l, err))
		}
		require.Len(t, dead, 1)
		assert.ErrorIs(t, dead[0].Cause, client.ErrAttempts)
		job := must(service.Parse(dead[0]))
		assert.Equal(t, producer.Public(), job.From)
		assert.Equal(t, "work", job.Subject)

		require.NoError(t, operator.Revive(ctx, dead[0]))
		assert.Equal(t, []run{{"dead", 1, false}}, runsWithin(time.Minute))
	})
}

func TestReleasedLetterKeys(t *testing.T) {
	withPools(t, func(_ context.Context, t *testing.T, r *privateRig) {
		// The sender empties its outbox, and is gone before anybody could ask it to seal a letter again.
		sender := must(r.login(r.withStore(producer, "producer")))
		time.Sleep(time.Minute)
		require.NoError(t, sender.Close())

		want := []string{"first at the relay", "second at the relay", "first in the outbox", "second in the outbox"}
		assert.Equal(t, want, texts(must(r.login(r.withStore(reader, "reader")))))
	})
}

func TestReleasedFormerCard(t *testing.T) {
	withPools(t, func(_ context.Context, t *testing.T, r *privateRig) {
		newDevice := must(r.login(client.Config{Identity: sharer, Token: neighbourToken, SharedIdentity: true}))
		assert.Equal(t, []string{"to the former card"}, texts(newDevice))
	})
}

func TestReleasedKeyOfRelay(t *testing.T) {
	withPools(t, func(_ context.Context, t *testing.T, r *privateRig) {
		impostor := newRig(t, t.TempDir(), mesh.Config{Identity: identity(70)})
		cfg := r.withStore(reader, "reader")
		cfg.Dial = func(context.Context) (transport.Conn, error) { return impostor.server.Dial(impostor.brep), nil }
		_, err := r.login(cfg)
		assert.ErrorAs(t, err, new(*handshake.KeyMismatchError))

		cfg.Dial = nil
		_, err = r.login(cfg)
		assert.NoError(t, err)
	})
}

// The resend of an earlier publication does not replace the retained value.
func TestReleasedIDsOfRetainedValues(t *testing.T) {
	withPools(t, func(ctx context.Context, t *testing.T, r *privateRig) {
		conn := must(r.node.Dialer("brep")(ctx))
		publisher := must(brepclient.Connect(ctx, conn, &brepclient.ClientOptions{Identity: producer, Token: neighbourToken}))
		defer publisher.Close()
		resend := must(frame.DecodeBrep(must(os.ReadFile("publication"))))
		require.NoError(t, publisher.Send(ctx, &resend))
		receipt := must(publisher.Receive())
		require.Equal(t, frame.TypeReceipt, receipt.Type)

		subscriber := must(r.login(client.Config{Identity: alice, Token: neighbourToken}))
		for p, err := range must(subscriber.Subscribe(ctx, "lamp")).Messages(ctx) {
			assert.Equal(t, "on", string(must(p, err).Data))
			break
		}
	})
}

// A relay of a mesh has a copy of the card of another relay's client, which testdata/write_test.go has logged in.
func TestReleasedCopyOfCard(t *testing.T) {
	eachStore(t, WithPools, ".", func(_ context.Context, t *testing.T, dir string, _ <-chan []byte) {
		r := newRig(t, dir, mesh.Config{Identity: relayID, Admission: mesh.Open{}})
		synctest.Wait()
		request := []byte(`{"t":"get_card","key":"` + identity(6).Public().String() + `"}`)
		answer := ask(t, r.server.Dial(r.brep), &brepclient.ClientOptions{Identity: alice}, request)
		assert.Contains(t, string(answer), `"card":"`)
	})
}
