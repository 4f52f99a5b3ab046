package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// linesInFlight is how many lines pub --lines sends ahead of the relay's receipts.
const linesInFlight = 64

// A feed publishes the lines of standard input.
type feed struct {
	*notice
	results   chan publishResult
	inFlight  []int // the sizes of the lines without a result, oldest first
	published int
}

type publishResult struct {
	receipt client.Receipt
	err     error
}

func (n *notice) runLines(interrupt context.Context) error {
	f := &feed{notice: n, results: make(chan publishResult, linesInFlight)}
	n.onPublished = func(r client.Receipt, err error) { f.results <- publishResult{r, err} }
	err := n.briefly(interrupt, n.timeout, false, func(ctx context.Context, c *client.Client) error {
		if _, err := askRelay(ctx, c); err != nil { // the client paces itself by the answer
			return n.explain(ctx, err)
		}
		err := f.run(ctx, c)
		if interrupt.Err() != nil && len(f.inFlight) == 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("after %d published lines: %w", f.published, err)
		}
		return nil
	})
	if err == nil && !n.json {
		_, err = fmt.Fprintf(n.p.stdout, "%s: lines published: %d\n", printable(n.topic), f.published)
	}
	return err
}

// run publishes until the input ends or a line fails. A fault in the input is reported once the
// lines before it have their receipts.
func (f *feed) run(ctx context.Context, c *client.Client) (inputErr error) {
	lines := f.p.lines(ctx)
	for lines != nil || len(f.inFlight) > 0 {
		next := lines
		switch len(f.inFlight) {
		case 0:
			f.watchdog.reset() // waiting for input does not count against --timeout
		case linesInFlight:
			next = nil
		}
		select {
		case l, ok := <-next:
			if inputErr = l.err; inputErr == nil && l.text != "" {
				inputErr = f.publish(ctx, c, l.text)
			}
			if !ok || inputErr != nil {
				lines = nil
			}
		case r := <-f.results:
			if err := f.finish(ctx, r); err != nil {
				return err
			}
		case <-time.After(pollInterval):
		case <-c.Done():
			return f.explain(ctx, c.Err())
		case <-ctx.Done():
			return f.explain(ctx, ctx.Err())
		}
	}
	return inputErr
}

func (f *feed) publish(ctx context.Context, c *client.Client, text string) error {
	options := []client.SendOption{client.NoWait()}
	if f.retain {
		options = append(options, client.Retain())
	}
	switch _, err := c.Publish(ctx, f.topic, []byte(text), options...); {
	case errors.Is(err, client.ErrTooLarge):
		return tooLarge("a line")
	case err != nil:
		return f.explain(ctx, err)
	}
	f.inFlight = append(f.inFlight, len(text))
	return nil
}

// finish takes the result of the oldest line in flight.
func (f *feed) finish(ctx context.Context, r publishResult) error {
	if r.err != nil {
		return f.explain(ctx, r.err)
	}
	size := f.inFlight[0]
	f.inFlight = f.inFlight[1:]
	f.published++
	f.watchdog.reset()
	if f.json {
		return f.print(r.receipt, size)
	}
	return nil
}
