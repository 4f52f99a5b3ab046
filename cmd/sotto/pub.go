package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/client"
)

func (p *program) pubCommand() *cli.Command {
	return &cli.Command{
		Name:      "pub",
		Usage:     "publish to a topic",
		ArgsUsage: "TOPIC [TEXT]",
		Description: "Publishes a message to the current subscribers of TOPIC and waits for the relay's\n" +
			"receipt. The message is TEXT, the value of -m, or standard input without its final\n" +
			"newline. It is signed with your identity but not encrypted, so relays can read it.\n" +
			"With --retain it replaces the topic's retained value, which later subscribers receive.\n\n" +
			"With --lines, each line of standard input is published as it arrives, in order and at\n" +
			"the pace that the relay allows. Empty lines are skipped. A line that is refused or\n" +
			"longer than 4 MiB ends the command. Waiting for input does not count against --timeout.",
		Flags: append(p.clientFlags(),
			p.messageFlag(),
			p.boolFlag("lines", "publish each line of standard input as a message of its own"),
			p.boolFlag("retain", "make the message the topic's retained value; an empty message clears it"),
			p.boolFlag("clear-retained", "clear the topic's retained value"),
			p.durationFlag("timeout", 30*time.Second, "give up after this `TIME` without progress"),
		),
		Action: func(ctx context.Context, cmd *cli.Command) error {
			n, err := p.parsePub(cmd)
			if err != nil {
				return usage(ctx, cmd, err, true)
			}
			return failed(n.run(ctx))
		},
	}
}

// A notice is what pub was asked for.
type notice struct {
	*account
	topic   string
	text    *string // nil: from standard input
	lines   bool
	retain  bool
	json    bool
	timeout time.Duration
}

func (p *program) parsePub(cmd *cli.Command) (*notice, error) {
	a, err := p.parseAccount(cmd, "--relay", cmd.String("relay"))
	if err != nil {
		return nil, err
	}
	n := &notice{
		account: a, topic: cmd.Args().First(), text: message(cmd), retain: cmd.Bool("retain"),
		lines: cmd.Bool("lines"), json: cmd.Bool("json"),
	}
	switch {
	case !cmd.Args().Present():
		return nil, errors.New("TOPIC is missing: give the topic to publish to")
	case !isName(n.topic) || !anyLength.ValidTopic(n.topic):
		return nil, fmt.Errorf("invalid topic %q: it must be non-empty UTF-8, and the wildcards + and # are allowed only in subscriptions", n.topic)
	case cmd.NArg() > 2:
		return nil, errors.New("TEXT must be one argument: put it in quotes")
	case cmd.NArg() == 2 && n.text != nil:
		return nil, errors.New("-m and TEXT cannot be used together")
	case cmd.NArg() == 2:
		text := cmd.Args().Get(1)
		n.text = &text
	}
	if cmd.Bool("clear-retained") {
		if n.text != nil {
			return nil, errors.New("--clear-retained takes no text")
		}
		n.text, n.retain = new(string), true
	}
	if n.lines && n.text != nil {
		if p.given["lines"] {
			return nil, errors.New("--lines reads standard input, and cannot be used with TEXT, -m or --clear-retained")
		}
		n.lines = false // the command line overrides SOTTO_LINES
	}
	n.timeout, err = timeout(cmd)
	return n, err
}

// anyLength leaves it to the relay how long topics and filters may be.
var anyLength = pubsub.Limits{Bytes: math.MaxUint16, Levels: math.MaxUint16}

// isName says whether a topic, a filter or a room is something at all, and text.
func isName(s string) bool { return s != "" && utf8.ValidString(s) }

func (n *notice) run(ctx context.Context) error {
	if n.lines {
		return n.runLines(ctx)
	}
	if n.text == nil {
		text, err := n.p.readStdin(ctx)
		if err != nil {
			return err
		}
		n.text = &text
	}
	var options []client.SendOption
	switch {
	case n.retain:
		options = append(options, client.Retain())
	case *n.text == "":
		return errors.New("the text is empty, and nothing was published: to clear the retained value, use --clear-retained")
	}
	return n.briefly(ctx, n.timeout, false, func(ctx context.Context, c *client.Client) error {
		receipt, err := c.Publish(ctx, n.topic, []byte(*n.text), options...)
		if errors.Is(err, client.ErrTooLarge) {
			return tooLarge("the text")
		}
		if err != nil {
			return n.explain(ctx, err)
		}
		return n.print(receipt, len(*n.text))
	})
}

func (n *notice) print(r client.Receipt, size int) error {
	did := "published"
	switch {
	case n.retain && size == 0:
		did = "cleared"
	case n.retain:
		did = "published and retained"
	}
	if n.json {
		return writeJSON(n.p.stdout, struct {
			Topic    string `json:"topic"`
			ID       string `json:"id"`
			Status   string `json:"status"`
			Retained bool   `json:"retained"`
			Bytes    int    `json:"bytes"`
		}{n.topic, hex.EncodeToString(r.ID[:]), r.Status.String(), n.retain, size})
	}
	_, err := fmt.Fprintf(n.p.stdout, "%s: %s\n", printable(n.topic), did)
	return err
}
