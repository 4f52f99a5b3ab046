package mail

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client"
)

// This file has what recv does differently as a worker of a pool.

// becomeWorker configures r.Receiver as a worker of a pool.
func (r *receiver) becomeWorker() {
	r.Receiver.Pool = true
	r.Receiver.Files = nil // the parts of a file would go to different workers
	r.Receiver.Unsealed = func(from crypto.PublicKey) { r.reportDead(from, "is not sealed, and --unsealed was not given") }
	if !r.Discard {
		r.Receiver.Unreadable = func(from crypto.PublicKey, _ *client.UnreadableError) { r.reportDead(from, "cannot be read") }
	}
}

func (r *receiver) reportDead(from crypto.PublicKey, why string) {
	if r.left.shouldName(from) {
		r.Console.Warnf("a job that claims to be from %s %s; it is dead, and sotto dead lists it", r.Book.ByKey(from).Full(), why)
	}
}

// handleJobs replaces handleLetters for a worker. When ctx ends, it takes no new job, but lets the running program finish.
func (r *receiver) handleJobs(ctx context.Context, c *client.Client) error {
	return r.Explain(ctx, c.Handle(ctx, func(job context.Context, l *client.Letter) error {
		running, stop := context.WithCancel(r.Console.SecondInterrupt)
		defer stop()
		login := r.Status().Logins
		defer context.AfterFunc(job, func() {
			if ctx.Err() != nil {
				r.awaitDisconnection(running, login)
			}
			stop() // another worker gets the job
		})()

		err := r.runJob(running, l)
		if err == nil || errors.Is(err, client.ErrDiscarded) {
			return err
		}
		if r.Console.ConfirmEnd(r.interrupt) != nil { // Ctrl-C may reach the program first
			<-job.Done()
		}
		r.Console.Warnf("job %x from %.8v has failed (%v); %s", l.ID, l.From, err, r.afterFailure(l, job.Err() == nil))
		return err
	}, client.MaxAttempts(r.MaxAttempts)))
}

// awaitDisconnection waits until the connection of the given login has ended, or ctx is done.
func (r *receiver) awaitDisconnection(ctx context.Context, login int) {
	for account.NextPoll(ctx) {
		if status := r.Status(); status.Lost != nil || status.Logins != login {
			return
		}
	}
}

// runJob saves a job's file, and runs the program.
func (r *receiver) runJob(ctx context.Context, l *client.Letter) error {
	if l.Type != crypto.File {
		return r.runProgram(ctx, l, "")
	}
	path, err := r.Save(context.Background(), l.Name, int64(len(l.Data)), bytes.NewReader(l.Data))
	if err == nil {
		return r.runProgram(ctx, l, path)
	}
	if r.Discard {
		return r.discardFile(l, err)
	}
	cause, _ := r.whyUnsaved(err)
	return fmt.Errorf("its file %q cannot be saved: %s", l.Name, cause)
}

// afterFailure says what becomes of a job whose attempt has failed.
func (r *receiver) afterFailure(l *client.Letter, counts bool) string {
	switch {
	case !counts:
		return "it was interrupted, and goes back to the pool"
	case l.Attempt >= r.MaxAttempts:
		return "that was its last attempt, so it is dead, and sotto dead lists it"
	}
	delay := input.FormatDuration(poolwire.Backoff(l.Attempt))
	return fmt.Sprintf("attempt %d of %d follows in %s", l.Attempt+1, r.MaxAttempts, delay)
}
