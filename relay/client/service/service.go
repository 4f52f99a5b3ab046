// Package service sends requests and jobs to a key, and routes them to its handlers by subject.
//
// Both are letters, so they wait at the relay while their recipient is offline, and the workers of a pool share them
// (see client.Config.Pool). The subject, the headers and the body are all sealed. The answer to a request is not stored:
// it returns over a channel to the process that has asked, even if several processes use that key.
//
// [New] returns the [Service] of a client. One side calls [Service.Handle] and [Service.Run]. The other calls
// [Service.Request] to get an answer, or [Service.Submit] for a job that has none. [JSON], [RequestJSON] and [SubmitJSON]
// do the same with Go values.
//
// To stop without losing work, call client.Client.Shutdown. It waits for the running handlers, for their answers and for
// the calls of Request.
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

	// ID and Attempt are those of the [client.Letter].
	ID      [16]byte
	Attempt int
}

// A Handler runs the requests and jobs of one subject.
//
// For a request, ctx ends at the caller's deadline. The caller gets the answer, or the text of the error as a
// [*RemoteError]. For a job, the answer is ignored, and an error is a failed attempt: the job comes again after 1 s, 4 s,
// 16 s and so on up to an hour. Only a pool gives it up; elsewhere its sender's later letters wait behind it.
//
// In both cases, [client.RetryAfter], [client.ErrLater], [client.ErrDiscarded] and a panic have the same effect as in
// [client.Client.Handle].
type Handler func(ctx context.Context, r *Request) (answer []byte, err error)

// Options configures a [Service].
type Options struct {
	// Other, if not nil, handles the letters of allowed keys that are neither requests nor jobs of this package, like
	// the function of [client.Client.Handle]. Otherwise they are skipped, as by [client.ErrLater].
	Other func(context.Context, *client.Letter) error
}

// A Service sends and handles the requests and jobs of one client, and ends with it. It is safe for concurrent use.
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

// New returns a Service for c. One is enough for any number of peers and subjects. o may be nil.
//
// allow says which keys it serves; see [channel.Allow] and [channel.AllowAll]. It is called for each letter, possibly
// concurrently, and the letters of other keys are discarded. It may be nil if the Service only sends.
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

// Run takes the client's letters and passes them to the handlers. It has the options of [client.Client.Handle], which it
// replaces, and returns when that does. Outside a pool, the requests and jobs of one key run one at a time, in order.
//
// Run is not needed for sending, or for getting answers.
func (s *Service) Run(ctx context.Context, options ...client.HandleOption) error {
	if s.allow == nil {
		err := errors.New("service: Run needs to know which keys to serve; pass channel.Allow(key) or channel.AllowAll to New")
		s.parts.Logger.Warn(err.Error()) // Run often has a goroutine of its own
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
	if s.parts.Pool || !s.parts.IsFailure(err) || ctx.Err() != nil {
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

// postponement returns the verdict for a request that cannot start yet, and must not die of that.
func (s *Service) postponement() error {
	if s.parts.Pool {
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
