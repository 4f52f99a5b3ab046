package service

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// Every error of [Service.Request] other than a [*RemoteError] wraps one of these errors, and also the cause of the failure.
var (
	// ErrNotDelivered means that the handler has not run and never will, so it is safe to ask again.
	ErrNotDelivered = errors.New("service: the request was not delivered")

	// ErrOutcomeUnknown means that the request was sent but not answered. The handler may have run, or may still
	// begin before the deadline. It is the same error as [client.ErrOutcomeUnknown].
	ErrOutcomeUnknown = client.ErrOutcomeUnknown
)

var (
	errNoDeadline = errors.New("its context has no deadline; use context.WithTimeout to say how long it may wait")
	errOnlyForJob = errors.New("WithSendOptions is only for Submit")
	errFoundLate  = errors.New("the recipient found it late although it was not; check both clocks")

	// errDiscarded does not wrap client.ErrDiscarded. If it did, a handler that returns the error of Request would
	// discard its own job.
	errDiscarded = errors.New("its recipient does not allow this key, or has discarded it or given it up; see the recipient's log")
)

// An Option changes how one request or job is sent.
type Option func(*sendOptions)

type sendOptions struct {
	header http.Header
	letter []client.SendOption
}

func sendOptionsOf(options []Option) (o sendOptions) {
	for _, set := range options {
		set(&o)
	}
	return o
}

// WithHeader attaches h to the request or job, for example to carry a trace context. As in HTTP, names are
// case-insensitive tokens, and values must not contain line breaks. The headers can take up to 64 KiB in total.
func WithHeader(h http.Header) Option { return func(o *sendOptions) { o.header = h } }

// WithSendOptions passes options such as [client.IdempotencyKey], [client.Deadline] and [client.NoWait] to the letter
// of [Service.Submit]. [Service.Request] fails if it is given any of them.
func WithSendOptions(options ...client.SendOption) Option {
	return func(o *sendOptions) { o.letter = append(o.letter, options...) }
}

// Submit sends a job, which has no answer. Like [client.Client.Send], it returns once the relay has stored the job,
// and it returns the same errors. The body can be up to 4 MB.
func (s *Service) Submit(ctx context.Context, to crypto.PublicKey, subject string, body []byte, opts ...Option) error {
	o := sendOptionsOf(opts)
	envelope, err := encodeEnvelope(head{Subject: subject, Header: o.header}, body)
	if err != nil {
		return err
	}
	_, err = s.client.Send(ctx, to, client.Raw(envelope), o.letter...)
	return err
}

// Request sends a request to the given key, and waits for that key's answer. The body can be up to 4 MB.
//
// ctx must have a deadline. If the recipient is offline, the request waits at the relay until the deadline. No handler starts
// after the deadline. Cancelling ctx earlier ends only the wait: a request that has reached the relay may still run.
//
// If the handler fails, the error is a [*RemoteError]. Any other error wraps [ErrNotDelivered] or
// [ErrOutcomeUnknown]. A crash of the recipient can make the handler run twice, or lose its answer.
func (s *Service) Request(ctx context.Context, to crypto.PublicKey, subject string, body []byte, opts ...Option) ([]byte, error) {
	o := sendOptionsOf(opts)
	if _, ok := ctx.Deadline(); !ok {
		return nil, notDelivered(errNoDeadline)
	}
	if len(o.letter) > 0 {
		return nil, notDelivered(errOnlyForJob)
	}
	answerTo := address{process: s.awaited.process, request: randomID()}
	envelope, err := encodeEnvelope(head{Subject: subject, Header: o.header, AnswerTo: &answerTo}, body)
	if err != nil {
		return nil, notDelivered(err)
	}
	if !s.parts.Work.Sends.Enter() {
		return nil, notDelivered(client.ErrClosed)
	}
	defer s.parts.Work.Sends.Leave()
	if err := s.awaited.listen(ctx); err != nil {
		return nil, notDelivered(err)
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	results := make(chan result, 1)
	s.awaited.add(to, answerTo.request, func(r result) {
		results <- r
		stop()
	})
	err = s.ask(ctx, to, envelope)
	if s.awaited.remove(to, answerTo.request) != nil {
		return nil, err
	}
	r := <-results
	return r.body, r.err
}

// ask sends a request, and waits until it has failed or ctx is done. It returns the error that Request reports if no
// answer has arrived.
func (s *Service) ask(ctx context.Context, to crypto.PublicKey, envelope []byte) error {
	deadline, _ := ctx.Deadline()
	mayHaveArrived, err := s.parts.Ask(ctx, to, envelope, deadline)
	switch {
	case err == nil:
		err = fmt.Errorf("its recipient has handled it, but no answer has come: %w", s.awaitEnd(ctx))
	case errors.Is(err, client.ErrDiscarded):
		err = errDiscarded
	case errors.Is(err, client.ErrDeadline) && time.Until(deadline) > time.Millisecond:
		// A letter's deadline is rounded down to a millisecond, so it can pass slightly before the deadline of ctx.
		err = errFoundLate
	case errors.Is(err, client.ErrDeadline):
		err = context.DeadlineExceeded
	}
	if !mayHaveArrived {
		return notDelivered(err)
	}
	return fmt.Errorf("service: %w, and the request may have run: %w", ErrOutcomeUnknown, err)
}

func (s *Service) awaitEnd(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-s.client.Done():
		return s.client.Err()
	}
}

func notDelivered(cause error) error { return fmt.Errorf("%w: %w", ErrNotDelivered, cause) }
