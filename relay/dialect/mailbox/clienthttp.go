package mailbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// A StatusError is a response with a status other than 200.
type StatusError struct {
	Status     int           // HTTP status code
	Sentence   string        // the relay's error text, at most 200 bytes; may be empty
	RetryAfter time.Duration // from the Retry-After header; zero if absent

	clock    time.Time               // from the Date header; zero if absent
	redirect *httpconn.RedirectError // nil unless the status is 3xx
}

func (e *StatusError) Error() string {
	if e.redirect != nil {
		return fmt.Sprintf("mailbox: %v (status %d); if the relay has moved there, use its new URL", e.redirect, e.Status)
	}
	return fmt.Sprintf("mailbox: the relay answered %d: %q", e.Status, e.Sentence)
}

// Is reports whether target is [transport.ErrRejected] and the status is not a temporary one, or
// [transport.ErrUnauthorized] and the status is 401 or 403.
func (e *StatusError) Is(target error) bool {
	if target == transport.ErrUnauthorized {
		return e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden
	}
	return target == transport.ErrRejected && e.lasting()
}

// lasting says whether the same request would be refused again.
func (e *StatusError) lasting() bool {
	switch e.Status {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return false
	}
	return e.Status < 500
}

var errTooLarge = errors.New("mailbox: the answer is larger than ClientOptions.AnswerBytes; raise it, or fetch fewer blobs")

const (
	attemptTime = time.Minute      // attemptTime limits a request, not counting the time that it asks the relay to wait.
	clockSlack  = 10 * time.Second // a Date may be so old when it is read
	sentenceMax = 200
)

// A call is a request that may be made more than once.
type call struct {
	make func(context.Context) (*http.Request, error) // anew each time, since a signature counts once
	read func(*http.Response) error                   // read reads a response with status 200. It may be nil.
	once bool                                         // retry only after a StatusError

	retryUntil time.Time // zero: no limit
}

// do makes a request, reads the answer, and begins again if either fails in a way
// that may pass.
func (c *Client) do(ctx context.Context, call call) error {
	adjusted := false
	backoff := c.backoff()
	for {
		err := c.attempt(ctx, &call)
		if err == nil || ctx.Err() != nil {
			return err
		}
		var refused *StatusError
		wait := backoff.Next()
		switch errors.As(err, &refused); {
		case refused == nil && (call.once || errors.Is(err, transport.ErrRejected)) || errors.Is(err, errTooLarge):
			return err
		case refused == nil:
		case refused.Status == http.StatusUnauthorized && !adjusted && c.adjust(refused.clock):
			adjusted, wait = true, 0
		case refused.lasting():
			return err
		default:
			wait = max(wait, refused.RetryAfter)
		}
		if !retry.Sleep(ctx, wait) {
			return errors.Join(ctx.Err(), err)
		}
		if !call.retryUntil.IsZero() && time.Now().After(call.retryUntil) {
			return errors.Join(context.DeadlineExceeded, err)
		}
	}
}

func (c *Client) attempt(ctx context.Context, call *call) error {
	if err := c.learnRelay(ctx); err != nil {
		return err
	}
	r, err := call.make(ctx)
	if err != nil {
		return err
	}
	wait, _ := strconv.Atoi(r.URL.Query().Get("wait"))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := attemptTime + time.Duration(wait)*time.Second + extraTime(r.ContentLength)
	late := time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	defer late.Stop()
	return c.roundTrip(r.WithContext(ctx), func(resp *http.Response) error {
		if call.read == nil {
			return nil
		}
		resp.Body = newTimedBody(resp.Body, attemptTime, func(d time.Duration) { late.Reset(d) })
		return call.read(resp)
	})
}

// roundTrip makes one request, and has read read the answer if it is 200.
func (c *Client) roundTrip(r *http.Request, read func(*http.Response) error) error {
	resp, err := c.http.Do(r)
	if err != nil {
		return withoutURL(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return statusError(resp)
	}
	return read(resp)
}

// withoutURL takes the URL out of an error, where a signature may stand.
func withoutURL(err error) error {
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	if stream.TLSRejected(err) || errors.Is(err, http.ErrSchemeMismatch) {
		err = fmt.Errorf("%w: %w", transport.ErrRejected, err)
	}
	return fmt.Errorf("mailbox: %w", err)
}

func statusError(resp *http.Response) error {
	e := &StatusError{Status: resp.StatusCode, redirect: httpconn.RedirectOf(resp)}
	var answer struct{ Error string }
	if json.NewDecoder(io.LimitReader(resp.Body, 4<<10)).Decode(&answer) == nil {
		e.Sentence = answer.Error[:min(len(answer.Error), sentenceMax)]
	}
	if n, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil && n > 0 {
		e.RetryAfter = time.Duration(n) * time.Second
	}
	e.clock, _ = http.ParseTime(resp.Header.Get("Date"))
	return e
}

// decode reads an answer that is JSON.
func (c *Client) decode(resp *http.Response, v any) error {
	body := &io.LimitedReader{R: resp.Body, N: c.options.AnswerBytes}
	if err := json.NewDecoder(body).Decode(v); err != nil {
		if body.N <= 0 {
			return errTooLarge
		}
		return withoutURL(err)
	}
	return nil
}

// request makes a request and signs it: in its header, or with Legacy in its query
// if it has no body.
func (c *Client) request(ctx context.Context, method, path string, q url.Values, body []byte) (*http.Request, error) {
	id := c.options.Identity
	if c.options.Legacy && body == nil {
		stamp := c.stamp()
		signed := url.Values{"pubkey": {id.String()}, "timestamp": {stamp}}
		signed.Set("signature", fmt.Sprintf("%x", id.Sign([]byte(id.String()+":"+stamp))))
		maps.Copy(signed, q)
		q = signed
	}
	if c.options.Legacy {
		return c.newRequest(ctx, method, path, q, body, nil)
	}
	return c.newRequest(ctx, method, path, q, body, c.relayKey())
}

func (c *Client) relayKey() *crypto.PublicKey {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.relay
}

// learnRelay asks the relay for its key, if it is needed and not known.
func (c *Client) learnRelay(ctx context.Context) error {
	if c.options.Legacy || c.relayKey() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	err := c.askForKey(ctx, nil)
	if errors.Is(err, transport.ErrUnauthorized) {
		// A private relay also tells a key that it allows. Zeros stand in for the relay's key.
		err = c.askForKey(ctx, new(crypto.PublicKey))
	}
	return err
}

func (c *Client) askForKey(ctx context.Context, signFor *crypto.PublicKey) error {
	r, err := c.newRequest(ctx, http.MethodGet, "/relay/key", nil, nil, signFor)
	if err != nil {
		return err
	}
	return c.roundTrip(r, func(resp *http.Response) error {
		var answer struct{ Key string }
		if err := c.decode(resp, &answer); err != nil {
			return err
		}
		key, err := crypto.ParsePublicKey(answer.Key)
		if err != nil {
			return errAnswer
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.relay == nil {
			c.relay = &key
		}
		return nil
	})
}

// stamp returns a timestamp that it has not returned before.
func (c *Client) stamp() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last+1, time.Now().Add(c.ahead).UnixMilli())
	return strconv.FormatInt(c.last, 10)
}

// adjust has timestamps follow the relay's clock, if ours is off. With Legacy they
// do not, since there a relay could have us sign for a later time at another.
func (c *Client) adjust(clock time.Time) bool {
	if c.options.Legacy || clock.IsZero() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ahead := time.Until(clock)
	if (ahead - c.ahead).Abs() <= clockSlack {
		return false
	}
	c.ahead, c.last = ahead, 0
	return true
}

func (c *Client) backoff() retry.Backoff {
	return retry.Backoff{Min: c.options.BackoffMin, Max: c.options.BackoffMax}
}
