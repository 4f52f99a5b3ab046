package service_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

func TestSingleWorkerRetriesAJobInOrder(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		began := time.Now()
		attempts := make(chan string, 20)
		r.start(r.agent).serve(func(_ context.Context, job *service.Request) ([]byte, error) {
			if job.Attempt <= 3 || job.Attempt == 12 {
				attempts <- fmt.Sprintf("%s #%d at %v", job.Body, job.Attempt, time.Since(began))
			}
			if string(job.Body) == "first" && job.Attempt < 12 {
				return nil, errors.New("the database is down")
			}
			return nil, nil
		})
		svc := r.start(r.backend).svc
		for _, body := range []string{"first", "first", "second"} {
			key := service.WithSendOptions(client.IdempotencyKey(body))
			require.NoError(t, svc.Submit(t.Context(), r.agent.Public(), "test", []byte(body), key))
		}
		for _, want := range []string{
			"first #1 at 0s", "first #2 at 1s", "first #3 at 5s", "first #12 at 5h22m45s", "second #1 at 5h22m45s",
		} {
			require.Equal(t, want, <-attempts)
		}
	})
}

func TestJobWithoutAHandlerDiesAndIsRevived(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		worker := r.start(r.agent, asWorker).serve(echo, client.MaxAttempts(2))
		untilRead := service.WithSendOptions(client.Until(client.Read))
		err := r.start(r.backend).svc.Submit(t.Context(), r.agent.Public(), "report", []byte("May"), untilRead)
		require.ErrorIs(t, err, client.ErrDiscarded)
		synctest.Wait()

		done := make(chan *service.Request, 1)
		worker.svc.Handle("report", func(_ context.Context, job *service.Request) ([]byte, error) {
			done <- job
			return nil, nil
		})
		for dead, err := range worker.DeadLetters(t.Context()) {
			require.NoError(t, err)
			job, err := service.Parse(dead)
			require.NoError(t, err)
			require.Equal(t, "report", job.Subject)
			require.NoError(t, worker.Revive(t.Context(), dead))
		}
		job := <-done
		require.Equal(t, r.backend.Public(), job.From)
		require.Equal(t, "May", string(job.Body))
	})
}

func TestOtherLetters(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		acceptUnsealed := func(c *client.Config) { c.AcceptUnsealed = true }
		first := r.start(r.agent, acceptUnsealed).serve(func(context.Context, *service.Request) ([]byte, error) {
			t.Error("a relay could have forged this job")
			return nil, nil
		})
		backend := r.start(r.backend)
		_, err := backend.Send(t.Context(), r.agent.Public(), client.Text("hello"))
		require.NoError(t, err)
		require.NoError(t, backend.svc.Submit(t.Context(), r.agent.Public(), "test", nil, service.WithSendOptions(client.Clear())))
		synctest.Wait()
		require.NoError(t, first.shutdown(time.Second))

		others := make(chan *client.Letter, 2)
		second := r.start(r.agent, acceptUnsealed)
		second.svc = service.New(second.Client, channel.AllowAll, &service.Options{Other: func(_ context.Context, l *client.Letter) error {
			others <- l
			return nil
		}})
		second.serve(echo)
		require.Equal(t, "hello", (<-others).Text())
		require.Equal(t, client.ProtectionClear, (<-others).Protection)
	})
}
