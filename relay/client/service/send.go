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

// Unless it is a [*RemoteError], an error of [Service.Request] wraps one of these, and also its cause.
var (
	// ErrNotDelivered means that the handler has not run and never will, so it is safe to ask again.
	ErrNotDelivered = errors.New("service: the request was not delivered")

	// ErrOutcomeUnknown means that the request was sent but not answered. The handler may have run, or may still
	// begin before the deadline.
	ErrOutcomeUnknown = errors.New("service: the request may have run")
)

var (
	errNoDeadline = errors.New("its context has no deadline; use context.WithTimeout to say how long it may wait")
	errOnlyForJob = errors.New("WithSendOptions is only for Submit")
	errFoundLate  = errors.New("the recipient found it late although it was not; check both clocks")

	// It does not wrap client.ErrDiscarded, or a handler that returns the error of Request would discard its own job.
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

// WithHeader sends h along, for example with the context of a trace. As in HTTP, names are tokens whose case does not
// matter, and values have no line breaks. All of them may take up to 64 KiB.
func WithHeader(h http.Header) Option { return func(o *sendOptions) { o.header = h } }

// WithSendOptions passes options such as [client.IdempotencyKey], [client.Deadline] and [client.NoWait] to the letter of
// [Service.Submit]. A request takes none.
func WithSendOptions(options ...client.SendOption) Option {
	return func(o *sendOptions) { o.letter = append(o.letter, options...) }
}

// Submit sends a job, which has no answer. Like [client.Client.Send], whose errors it has, it returns once the relay has
// stored the job. The body may have 4 MB.
func (s *Service) Submit(ctx context.Context, to crypto.PublicKey, subject string, body []byte, opts ...Option) error {
	o := sendOptionsOf(opts)
	envelope, err := encodeEnvelope(head{Subject: subject, Header: o.header}, body)
	if err != nil {
		return err
	}
	_, err = s.client.Send(ctx, to, client.Raw(envelope), o.letter...)
	return err
}

// Request sends a request, and waits for the answer of the key that it has asked. The body may have 4 MB.
//
// ctx must have a deadline. Until then the request waits at the relay for a recipient that is offline, and after that no
// handler begins. Cancelling ctx earlier ends only the wait: a request that the relay has may still run.
//
// If the handler fails, the error is a [*RemoteError]. Any other wraps [ErrNotDelivered] or [ErrOutcomeUnknown]. A crash
// of the recipient can make the handler run twice, or lose its answer.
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

// ask sends a request, and waits until it has failed or ctx is done. It returns what to report if there is no answer.
func (s *Service) ask(ctx context.Context, to crypto.PublicKey, envelope []byte) error {
	deadline, _ := ctx.Deadline()
	mayHaveArrived, err := s.parts.Ask(ctx, to, envelope, deadline)
	switch {
	case err == nil:
		err = fmt.Errorf("its recipient has handled it, but no answer has come: %w", s.awaitEnd(ctx))
	case errors.Is(err, client.ErrDiscarded):
		err = errDiscarded
	case errors.Is(err, client.ErrDeadline) && time.Until(deadline) > time.Millisecond: // letters round their deadlines down
		err = errFoundLate
	case errors.Is(err, client.ErrDeadline):
		err = context.DeadlineExceeded
	}
	if !mayHaveArrived {
		return notDelivered(err)
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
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
