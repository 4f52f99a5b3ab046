package mail

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
)

// linesInFlight is how many lines pub --lines sends ahead of the relay's receipts.
const linesInFlight = 64

// A linePublisher publishes the lines of standard input.
type linePublisher struct {
	*PubOptions
	results   chan publishResult
	inFlight  []int // the sizes of the lines without a result, oldest first
	published int
}

type publishResult struct {
	receipt client.Receipt
	err     error
}

func (o *PubOptions) runLines(interrupt context.Context) error {
	p := &linePublisher{PubOptions: o, results: make(chan publishResult, linesInFlight)}
	o.OnPublished = func(r client.Receipt, err error) { p.results <- publishResult{r, err} }
	err := o.RunWithTimeout(interrupt, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		if _, err := account.RelayLimits(ctx, c); err != nil { // the client paces itself by the answer
			return o.Explain(ctx, err)
		}
		err := p.run(ctx, c)
		if interrupt.Err() != nil && len(p.inFlight) == 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("after %d published lines: %w", p.published, err)
		}
		return nil
	})
	if err == nil && !o.JSON {
		_, err = fmt.Fprintf(o.Console.Stdout, "%s: lines published: %d\n", console.Printable(o.Topic), p.published)
	}
	return err
}

// run publishes until the input ends or a line fails. A fault in the input is reported once the
// lines before it have their receipts.
func (p *linePublisher) run(ctx context.Context, c *client.Client) (inputErr error) {
	lines := p.Console.Lines(ctx)
	for lines != nil || len(p.inFlight) > 0 {
		next := lines
		switch len(p.inFlight) {
		case 0:
			p.Watchdog.Reset() // waiting for input does not count against --timeout
		case linesInFlight:
			next = nil
		}
		select {
		case l, ok := <-next:
			if inputErr = l.Err; inputErr == nil && l.Text != "" {
				inputErr = p.publish(ctx, c, l.Text)
			}
			if !ok || inputErr != nil {
				lines = nil
			}
		case r := <-p.results:
			if err := p.finish(ctx, r); err != nil {
				return err
			}
		case <-time.After(account.PollInterval):
		case <-c.Done():
			return p.Explain(ctx, c.Err())
		case <-ctx.Done():
			return p.Explain(ctx, ctx.Err())
		}
	}
	return inputErr
}

func (p *linePublisher) publish(ctx context.Context, c *client.Client, text string) error {
	options := []client.SendOption{client.NoWait()}
	if p.Retain {
		options = append(options, client.Retain())
	}
	switch _, err := c.Publish(ctx, p.Topic, []byte(text), options...); {
	case errors.Is(err, client.ErrTooLarge):
		return tooLarge("a line")
	case err != nil:
		return p.Explain(ctx, err)
	}
	p.inFlight = append(p.inFlight, len(text))
	return nil
}

// finish takes the result of the oldest line in flight.
func (p *linePublisher) finish(ctx context.Context, r publishResult) error {
	if r.err != nil {
		return p.Explain(ctx, r.err)
	}
	size := p.inFlight[0]
	p.inFlight = p.inFlight[1:]
	p.published++
	p.Watchdog.Reset()
	if p.JSON {
		return p.print(r.receipt, size)
	}
	return nil
}
