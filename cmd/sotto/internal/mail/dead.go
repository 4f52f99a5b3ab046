package mail

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/transport"
)

// DeadOptions holds the arguments of sotto dead.
type DeadOptions struct {
	*account.Account
	Book    *account.Book
	IDs     [][16]byte        // empty for all jobs
	From    *crypto.PublicKey // nil for all senders
	JSON    bool
	Timeout time.Duration
}

// ListDead prints the dead jobs of the identity's pool.
func ListDead(ctx context.Context, o *DeadOptions) error {
	return o.run(ctx, func(ctx context.Context, c *client.Client) error { return o.each(ctx, c, o.show) })
}

// ReviveDead gives dead jobs back to the pool.
func ReviveDead(ctx context.Context, o *DeadOptions) error {
	return o.change(ctx, (*client.Client).Revive, "revived")
}

// DeleteDead deletes dead jobs.
func DeleteDead(ctx context.Context, o *DeadOptions) error {
	return o.change(ctx, (*client.Client).DeleteDead, "deleted")
}

func (o *DeadOptions) run(ctx context.Context, do func(context.Context, *client.Client) error) error {
	o.Configure = func(c *client.Config) {
		c.LargeLetters = true
		c.AcceptUnsealed = !o.JSON // as in recv
	}
	return o.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		return o.Explain(ctx, do(ctx, c))
	})
}

// each calls f for the dead jobs that o.From selects.
func (o *DeadOptions) each(ctx context.Context, c *client.Client, f func(*client.Letter) error) error {
	found := false
	for l, err := range c.DeadLetters(ctx) {
		if err == nil && (o.From == nil || l.From == *o.From) {
			found = true
			err = f(l)
		}
		if err != nil {
			return err
		}
		o.Watchdog.Reset()
	}
	if !found && len(o.IDs) == 0 { // the user may have chosen the wrong identity
		o.Console.Warnf("found no dead jobs of %s at this relay", c.Key())
	}
	return nil
}

// change applies a method to the selected jobs, and prints each one with its new status.
func (o *DeadOptions) change(
	ctx context.Context, method func(*client.Client, context.Context, *client.Letter) error, status string,
) error {
	return o.run(ctx, func(ctx context.Context, c *client.Client) error {
		apply := func(l *client.Letter) error {
			err := method(c, ctx, l)
			if err != nil {
				return err
			}
			o.Watchdog.Reset()
			return o.showChange(l, status)
		}
		if len(o.IDs) == 0 {
			return o.each(ctx, c, apply)
		}
		jobs, err := o.find(ctx, c)
		if err != nil {
			return err
		}
		for _, l := range jobs {
			if err := apply(l); err != nil {
				return err
			}
		}
		return nil
	})
}

// find returns one job for each of o.IDs.
func (o *DeadOptions) find(ctx context.Context, c *client.Client) (jobs []*client.Letter, _ error) {
	isFound := make(map[[16]byte]bool)
	for _, id := range o.IDs {
		isFound[id] = false
	}
	err := o.each(ctx, c, func(l *client.Letter) error {
		switch isRepeat, isWanted := isFound[l.ID]; {
		case isRepeat:
			return fmt.Errorf("nothing was changed, because several senders have a dead job %x; choose one with --from", l.ID)
		case isWanted:
			isFound[l.ID] = true
			l.Data = nil
			jobs = append(jobs, l)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, id := range o.IDs {
		if !isFound[id] {
			return nil, fmt.Errorf("nothing was changed, because there is no dead job %x; sotto dead lists them", id)
		}
	}
	return jobs, nil
}

func (o *DeadOptions) show(l *client.Letter) error {
	var job service.Request
	if parsed, err := service.Parse(l); err == nil {
		job = *parsed
		l.Data = job.Body
	}
	if o.JSON {
		rec := recordOf(o.Book, l, "")
		rec.Subject = job.Subject
		rec.Header = job.Header
		rec.Cause = causeOf(l)
		if l.Type == crypto.File { // a dead job's file is not saved, so it has no path
			rec.Data = l.Data
		}
		return console.WriteJSON(o.Console.Stdout, rec)
	}
	const shown = 200 // characters
	text := console.Indented(fmt.Sprintf("%.*s", shown, l.Data))
	switch {
	case l.Type == crypto.File:
		text = fmt.Sprintf("file of %d bytes, %s", len(l.Data), console.Quote(l.Name))
	case utf8.RuneCount(l.Data) > shown:
		text += fmt.Sprintf("… (%d bytes)", len(l.Data))
	}
	if job.Subject != "" {
		text = console.Quote(job.Subject) + " " + text
	}
	origin := senderOf(o.Book, l) + l.Time.Format(timeLabel)
	_, err := fmt.Fprintf(o.Console.Stdout, "%x %s %s: %s\n", l.ID, causeOf(l), origin, text)
	return err
}

func causeOf(l *client.Letter) string {
	switch {
	case errors.Is(l.Cause, client.ErrAttempts):
		return "failed"
	case errors.Is(l.Cause, client.ErrNotSealed):
		return "unsealed"
	case errors.Is(l.Cause, transport.ErrTooLarge):
		return "too-large"
	}
	return "unreadable"
}

func (o *DeadOptions) showChange(l *client.Letter, status string) error {
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, struct {
			From   string `json:"from"`
			ID     string `json:"id"`
			Status string `json:"status"`
		}{l.From.String(), hex.EncodeToString(l.ID[:]), status})
	}
	_, err := fmt.Fprintf(o.Console.Stdout, "%x: %s\n", l.ID, status)
	return err
}
