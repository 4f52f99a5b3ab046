package mail

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
)

// PubOptions holds the arguments of sotto pub.
type PubOptions struct {
	*account.Account
	Topic   string
	Text    *string // if nil, it is read from standard input
	Lines   bool    // publish each line of standard input
	Retain  bool
	Clear   bool // retain an empty Text, which clears the value
	JSON    bool
	Timeout time.Duration
}

// Publish publishes to a topic, and waits for the relay's receipts.
func Publish(ctx context.Context, o *PubOptions) error {
	if o.Lines {
		return o.runLines(ctx)
	}
	if o.Text == nil {
		text, err := o.Console.ReadStdin(ctx)
		if err != nil {
			return err
		}
		o.Text = &text
	} else if *o.Text != "" {
		defer o.Console.WarnOfUnreadInput("to publish it, leave the text out", false)
	}
	if *o.Text == "" && !o.Clear { // the command that should have produced the text may have failed
		return errors.New("the text is empty, and nothing was published: to clear the retained value, use --clear-retained")
	}
	var options []client.SendOption
	if o.Retain {
		options = append(options, client.Retain())
	}
	return o.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		receipt, err := c.Publish(ctx, o.Topic, []byte(*o.Text), options...)
		if errors.Is(err, client.ErrTooLarge) {
			return tooLarge("the text")
		}
		if err != nil {
			return o.Explain(ctx, err)
		}
		return o.print(receipt, len(*o.Text))
	})
}

func (o *PubOptions) print(r client.Receipt, size int) error {
	did := "published"
	switch {
	case o.Clear:
		did = "cleared"
	case o.Retain:
		did = "published and retained"
	}
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, struct {
			Topic    string `json:"topic"`
			ID       string `json:"id"`
			Status   string `json:"status"`
			Retained bool   `json:"retained"`
			Bytes    int    `json:"bytes"`
		}{o.Topic, hex.EncodeToString(r.ID[:]), r.Status.String(), o.Retain, size})
	}
	_, err := fmt.Fprintf(o.Console.Stdout, "%s: %s\n", console.Printable(o.Topic), did)
	return err
}
