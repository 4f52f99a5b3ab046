package mailbox

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/transport"
)

const (
	receiveLimit = 16 // letters that are leased or unacknowledged at a time
	receiveWait  = 30 * time.Second
	receiveLease = 2 * time.Minute
	pollPause    = 5 * time.Second // between answers of a relay that does not wait
)

// A handler of letters that have come in. Returning nil acknowledges one.
type handleFunc = func(context.Context, *Letter) error

// Receive long-polls the mailbox and calls handle for each letter, one at a time and
// oldest first. It runs until handle returns an error, ctx is done, the relay refuses
// permanently (a [*StatusError]) or a response exceeds AnswerBytes, and returns that
// error. Once it has reached the relay, it keeps retrying after rejections that are not the
// relay's own, such as a proxy's 404 or the certificate of a captive portal.
//
// Delivery is at least once. Letters are leased for two minutes, and deleted only after
// handle has returned nil. A letter can arrive again if its lease expires, or this process
// or the relay stops, before it is acknowledged.
//
// Crow's relay has no leases, and deletes letters when they are fetched.
func (c *Client) Receive(ctx context.Context, handle func(context.Context, *Letter) error) error {
	in := &inbound{c: c, handle: handle, done: make(map[string]struct{})}
	for {
		err := c.pollOnce(ctx, in)
		switch {
		case err == nil:
		case in.failed != nil || !in.intercepted(err):
			return err
		case !retry.Sleep(ctx, c.options.BackoffMax):
			return errors.Join(ctx.Err(), err)
		}
	}
}

// pollOnce fetches, handles and acknowledges one batch of letters.
func (c *Client) pollOnce(ctx context.Context, in *inbound) error {
	asked := time.Now()
	letters, _, err := c.Fetch(ctx, FetchOptions{Limit: receiveLimit, Wait: receiveWait, Lease: receiveLease})
	if err != nil {
		return err
	}
	in.established = true
	for i := range letters {
		if err := in.take(ctx, &letters[i]); err != nil {
			return errors.Join(err, in.ack(ctx))
		}
	}
	if err := in.ack(ctx); err != nil {
		return err
	}
	if len(letters) == 0 && time.Since(asked) < pollPause && !retry.Sleep(ctx, pollPause) {
		return ctx.Err()
	}
	return nil
}

// Stream is like [Client.Receive], but receives Server-Sent Events over one long-lived
// request, and reconnects if that breaks. Crow's relay does not support it.
func (c *Client) Stream(ctx context.Context, handle func(context.Context, *Letter) error) error {
	in := &inbound{c: c, handle: handle, done: make(map[string]struct{})}
	loop := retry.Loop{Backoff: c.backoff()}
	return loop.Run(ctx, func() retry.Result {
		began := time.Now()
		err := c.streamOnce(ctx, in)
		var refused *StatusError
		switch errors.As(err, &refused); {
		case ctx.Err() != nil:
			return retry.Stop(ctx.Err())
		case in.failed != nil:
			return retry.Stop(in.failed)
		case refused != nil && refused.Status == http.StatusUnauthorized && c.adjust(refused.clock):
			return retry.Result{Err: err, RetryAfter: refused.RetryAfter} // Try again with the relay's time.
		case errors.Is(err, transport.ErrRejected) && !in.intercepted(err), errors.Is(err, errTooLarge):
			return retry.Stop(err)
		case refused != nil:
			return retry.Result{Err: err, Connected: began, RetryAfter: refused.RetryAfter}
		}
		return retry.Result{Err: err, Connected: began}
	})
}

// streamOnce reads one stream to its end, which is an error. Letters that came with
// it are handed over to the last, also when the connection is gone.
func (c *Client) streamOnce(ctx context.Context, in *inbound) error {
	if err := c.learnRelay(ctx); err != nil {
		return err
	}
	reading, cancel := context.WithCancel(ctx)
	defer cancel()
	q := url.Values{"lease": {strconv.FormatInt(seconds(receiveLease), 10)}}
	r, err := c.request(reading, http.MethodGet, "/relay/stream", q, nil)
	if err != nil {
		return err
	}
	silence := time.AfterFunc(attemptTime, cancel)
	defer silence.Stop()
	return c.roundTrip(r, func(resp *http.Response) error {
		in.established = true
		letters, ended := make(chan Letter, receiveLimit), make(chan error, 1)
		go func() {
			defer close(letters)
			ended <- c.readEvents(reading, resp.Body, letters, silence)
		}()
		defer func() {
			cancel() // This also ends the reading goroutine.
			for range letters {
			}
		}()
		for l := range letters {
			if err := in.take(ctx, &l); err != nil {
				return errors.Join(err, in.ack(ctx))
			}
			if len(letters) == 0 || len(in.done) >= receiveLimit {
				if err := in.ack(ctx); err != nil {
					return err
				}
			}
		}
		return <-ended
	})
}

// readEvents reads the events of a stream. The relay says something every lookAgain,
// so a connection that is silent for longer is dead; silence ends it.
func (c *Client) readEvents(ctx context.Context, body io.Reader, letters chan<- Letter, silence *time.Timer) error {
	timed := newTimedBody(io.NopCloser(body), 3*lookAgain, func(d time.Duration) { silence.Reset(d) })
	lines := bufio.NewScanner(timed)
	lines.Buffer(nil, int(min(c.options.AnswerBytes, 1<<30)))
	for {
		timed.budget.Begin()
		more := lines.Scan()
		silence.Stop() // the handler may take its time
		if !more {
			break
		}
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data:"))
		if !ok {
			continue
		}
		var w wireLetter
		var l Letter
		if err := json.Unmarshal(data, &w); err != nil {
			return errAnswer
		}
		if err := w.letter(&l); err != nil {
			return err
		}
		select {
		case letters <- l:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return errTooLarge
	case err != nil:
		return withoutURL(err)
	}
	return io.ErrUnexpectedEOF
}

// inbound hands letters over and acknowledges them.
type inbound struct {
	c      *Client
	handle handleFunc
	failed error               // failed is the error that handle returned.
	done   map[string]struct{} // ids of letters that were taken and may not be acknowledged yet

	established bool // the relay has answered
}

// intercepted reports whether err is a rejection by something other than the relay, which has
// answered before. The relay's own refusals have a sentence.
func (in *inbound) intercepted(err error) bool {
	refused, _ := errors.AsType[*StatusError](err)
	return in.established && errors.Is(err, transport.ErrRejected) && (refused == nil || refused.Sentence == "")
}

// take hands a letter over, unless it has been before and comes again because the
// acknowledgement did not arrive.
func (in *inbound) take(ctx context.Context, l *Letter) error {
	if _, again := in.done[l.ID]; again {
		return nil
	}
	if in.failed = in.handle(ctx, l); in.failed != nil {
		return in.failed
	}
	if l.ID != "" {
		in.done[l.ID] = struct{}{}
	}
	return nil
}

// ack acknowledges what has been taken.
func (in *inbound) ack(ctx context.Context) error {
	if len(in.done) == 0 {
		return nil
	}
	ids := slices.Collect(maps.Keys(in.done))
	if err := in.c.Ack(ctx, ids...); err != nil {
		return err
	}
	clear(in.done)
	return nil
}
