// Package service sends requests and jobs to a key. At the recipient, it routes them to handlers by subject.
//
// Requests and jobs are letters, so they wait at the relay while their recipient is offline, and the workers of a pool
// share them (see client.Config.Pool). The subject, the headers and the body are all sealed. The answer to a request is
// not stored: it returns over a channel to the process that sent the request, even if several processes use the same key.
//
// [New] returns the [Service] of a client. One side calls [Service.Handle] and [Service.Run]. The other calls
// [Service.Request] to get an answer, or [Service.Submit] to send a job, which has no answer. [JSON], [RequestJSON]
// and [SubmitJSON] do the same with Go values.
//
// To stop without losing work, call client.Client.Shutdown. It waits until the running handlers have finished, their
// answers are delivered, and the running calls of Request have returned.
//
// docs/services.md is the guide, and docs/spec/services.md has the formats.
package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// A Request is an incoming request or job. The handler may keep it.
type Request struct {
	From    crypto.PublicKey // authenticated
	Subject string
	Header  http.Header // never nil
	Body    []byte

	// ID and Attempt are copied from the [client.Letter] that carried the request or job.
	ID      [16]byte
	Attempt int
}

// A Handler runs the requests and jobs of one subject.
//
// For a request, ctx ends at the caller's deadline. The caller gets the answer, or the text of the error as a [*RemoteError].
//
// For a job, the answer is ignored, and an error counts as a failed attempt: the job is tried again after 1 s, 4 s, 16 s and so
// on up to an hour. Only a pool ever gives a job up. Outside a pool, later letters from the same sender wait behind the job.
//
// For both requests and jobs, [client.RetryAfter], [client.ErrLater], [client.ErrDiscarded] and a panic have the same
// effect as in [client.Client.Handle].
type Handler func(ctx context.Context, r *Request) (answer []byte, err error)

// Options configures a [Service].
type Options struct {
	// Other handles the letters from allowed keys that are neither requests nor jobs of this package. It is called like the
	// function passed to [client.Client.Handle]. If Other is nil, these letters are skipped, as with [client.ErrLater].
	Other func(context.Context, *client.Letter) error
}

// A Service sends and handles the requests and jobs of one client, and ends when the client does. It is safe for concurrent use.
type Service struct {
	client   *client.Client
	parts    *extension.Parts
	allow    func(crypto.PublicKey) bool
	options  Options
	awaited  *awaitedAnswers
	answerer *answerer

	warnedOfKey, warnedOfSkip sync.Once

	mu       sync.Mutex
	handlers map[string]Handler
}

// New returns a Service for c. One Service is enough for any number of peers and subjects. o may be nil.
//
// allow decides which keys the Service serves; see [channel.Allow] and [channel.AllowAll]. It is called for each letter,
// possibly concurrently. Letters from keys that it rejects are discarded. allow may be nil if the Service only sends.
func New(c *client.Client, allow func(crypto.PublicKey) bool, o *Options) *Service {
	var muxOptions channel.Options
	extension.IgnoreShutdown(&muxOptions) // answers belong to work that has already been accepted
	mux := channel.New(c, &muxOptions)
	s := &Service{
		client:   c,
		parts:    extension.PartsOf(c),
		allow:    allow,
		awaited:  newAwaitedAnswers(mux),
		answerer: newAnswerer(c, mux),
		handlers: make(map[string]Handler),
	}
	if o != nil {
		s.options = *o
	}
	return s
}

// Handle sets the handler of a subject, which is any text of 1 to 255 bytes. Call it before [Service.Run]. Like
// http.ServeMux, it panics if the subject is invalid or already has a handler, or if h is nil.
func (s *Service) Handle(subject string, h Handler) {
	if err := checkSubject(subject); err != nil {
		panic(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if h == nil || s.handlers[subject] != nil {
		panic(fmt.Sprintf("service: the subject %q needs exactly one handler, which is not nil", subject))
	}
	s.handlers[subject] = h
}

// Run receives the client's letters and passes them to the handlers. Call it instead of [client.Client.Handle]: it takes the same
// options, and returns in the same cases. Outside a pool, the requests and jobs from one key run one at a time, in order.
//
// Run is not needed for sending, or for getting answers.
func (s *Service) Run(ctx context.Context, options ...client.HandleOption) error {
	if s.allow == nil {
		err := errors.New("service: Run needs to know which keys to serve; pass channel.Allow(key) or channel.AllowAll to New")
		s.parts.Logger.Warn(err.Error()) // Run often runs on its own goroutine, where the error may go unseen
		return err
	}
	return s.client.Handle(ctx, s.handleLetter, options...)
}

func (s *Service) handleLetter(ctx context.Context, l *client.Letter) error {
	if !s.allow(l.From) {
		s.warnedOfKey.Do(func() {
			s.parts.Logger.Warn("service: discarding the letters of keys that are not allowed", "first", l.From)
		})
		return client.ErrDiscarded
	}
	r, answerTo, err := parse(l)
	switch {
	case err == errNoEnvelope && s.options.Other != nil:
		return s.options.Other(ctx, l)
	case err == errNoEnvelope, err == errNewerEnvelope:
		s.warnedOfSkip.Do(func() { s.parts.Logger.Warn("service: leaving letters at the relay", "from", l.From, "err", err) })
		s.parts.Drop(l.From, err)
		return client.ErrLater
	case err != nil:
		s.parts.Drop(l.From, err)
		return client.ErrDiscarded
	case answerTo == nil:
		return s.runJob(ctx, r)
	}
	return s.runRequest(ctx, r, destination{key: l.From, address: *answerTo, deadline: l.Deadline})
}

func (s *Service) runJob(ctx context.Context, r *Request) error {
	_, err := s.call(ctx, r)
	if s.parts.Mode.IsWorker() || !s.parts.IsFailure(err) || ctx.Err() != nil {
		return err
	}
	delay := poolwire.Backoff(r.Attempt)
	s.parts.Logger.Warn("service: a job has failed, and its sender's later letters wait until it has been tried again",
		"from", r.From, "subject", r.Subject, "attempt", r.Attempt, "retry_in", delay, "err", err)
	return client.RetryAfter(delay)
}

func (s *Service) runRequest(ctx context.Context, r *Request, to destination) error {
	timed, cancel := context.WithDeadline(ctx, to.deadline)
	defer cancel()
	if !s.answerer.room.await(timed, to) {
		return cmp.Or(ctx.Err(), s.postponement())
	}
	body, err := s.call(timed, r)
	isVerdict := err != nil && !s.parts.IsFailure(err)
	isInterrupted := err != nil && ctx.Err() != nil // the letter comes again, here or at another worker
	if isVerdict || isInterrupted {
		return err
	}
	s.answerer.send(to, encodeAnswer(to.address.request, body, err))
	return nil
}

// postponement returns the handler's result for a request that cannot start yet. The result must not use up an
// attempt in a pool, or the request could become a dead job just by waiting.
func (s *Service) postponement() error {
	if s.parts.Mode.IsWorker() {
		return client.ErrLater
	}
	return client.RetryAfter(time.Second)
}

func (s *Service) call(ctx context.Context, r *Request) ([]byte, error) {
	s.mu.Lock()
	h := s.handlers[r.Subject]
	s.mu.Unlock()
	if h == nil {
		return nil, fmt.Errorf("no handler for the subject %q", r.Subject)
	}
	return h(ctx, r)
}
