//go:build long || medium

package sweep

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
)

// hopeless is a job that is put off until its deadline has passed.
const hopeless = "hopeless"

// work is like readLetters, but uses the options of a worker. Each job needs a second attempt.
func (p *person) work() {
	handle := func(_ context.Context, l *client.Letter) error {
		isJob := !l.Deadline.IsZero()
		p.world.check(!isJob || time.Now().Before(l.Deadline), "job %q is handled after its deadline", l.Text())
		switch {
		case l.Text() == hopeless:
			return client.RetryAfter(time.Hour)
		case isJob && l.Attempt == 1:
			return client.RetryAfter(10 * time.Millisecond)
		}
		p.lettersFrom(l.From).receive(l.Text())
		return nil
	}
	p.readers.Go(func() {
		err := p.Handle(p.running, handle, client.MayRepeat(4))
		p.world.check(p.running.Err() != nil, "%s's handler has ended: %v", p.name, err)
	})
}

// submitJobs has Bob send jobs to Alice, behind two letters that must not get through.
func (s *scenario) submitJobs() {
	s.do("send an unsealed letter", func(ctx context.Context) error {
		_, err := s.bob.Send(ctx, s.alice.key(), client.Text("unsealed"), client.Signed(), client.NoWait())
		return err
	})
	err := s.try(func(ctx context.Context) error {
		deadline := client.Deadline(time.Now().Add(time.Second))
		_, err := s.bob.Send(ctx, s.alice.key(), client.Text(hopeless), deadline, client.NoWait())
		return err
	})
	s.check(err == nil || errors.Is(err, client.ErrDeadline), "a job with a short deadline got error %v", err)

	jobs := s.alice.lettersFrom(s.bob.key())
	texts := []string{jobs.offer(), jobs.offer()}
	s.submit(jobs, texts)
	jobs.accept(texts...)
	s.submit(jobs, texts[:1]) // while it waits
	s.awaitArrival()
	s.submit(jobs, texts[1:]) // when it is done

	err = s.try(func(ctx context.Context) error {
		_, err := s.bob.Send(ctx, s.banned.key(), client.Text("not listed"), client.Ephemeral())
		return err
	})
	s.check(isRefusal(err, frame.CodeDenied), "a letter to an unlisted recipient got error %v", err)
}

// submit repeats the whole batch after a failure, which the keys make safe.
func (s *scenario) submit(jobs *stream, texts []string) {
	var batch []client.Outgoing
	for _, text := range texts {
		options := []client.SendOption{client.IdempotencyKey(text), client.Deadline(time.Now().Add(time.Hour))}
		batch = append(batch, client.Outgoing{To: s.alice.key(), Content: client.Text(text), Options: options})
	}
	receipts := get(s.world, "send a batch", func(ctx context.Context) ([]client.Receipt, error) {
		return s.bob.SendBatch(ctx, batch)
	})
	for i, receipt := range receipts {
		s.messages.Store(receipt.ID, message{jobs, texts[i]})
	}
}
