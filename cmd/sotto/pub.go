package main

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
)

func pubCommand() *cli.Command {
	return &cli.Command{
		Name:      "pub",
		Summary:   "publish to a topic",
		ArgsUsage: "TOPIC [TEXT]",
		Examples: []cli.Example{
			{Comment: "Publish a value, and keep it for later subscribers.", Line: "sotto pub home/temperature 21.5 --retain"},
			{Comment: "Publish each new line of a file.", Line: "tail -f app.log | sotto pub logs/app --lines"},
		},
		Description: "Publishes a message to the current subscribers of TOPIC and waits for the relay's\n" +
			"receipt. The message is TEXT or the value of -m. Without them, or for -, it is standard input\n" +
			"without its final newline. It is signed with your identity but not encrypted, so relays can read it.\n" +
			"With --retain it replaces the topic's retained value, which later subscribers receive.\n\n" +
			"With --lines, each line of standard input is published as it arrives, in order and at\n" +
			"the pace that the relay allows. Empty lines are skipped. A line that is refused or\n" +
			"longer than 4 MiB ends the command. Waiting for input does not count against --timeout.",
		Flags: clientFlags(
			messageFlag().IgnoreEnvWith("lines", "clear-retained"),
			cli.Bool("lines", "publish each line of standard input as a message of its own"),
			cli.Bool("retain", "make the message the topic's retained value"),
			cli.Bool("clear-retained", "clear the topic's retained value").Rare(),
			timeoutFlag(),
		),
		Action: cli.Do(parsePub, mail.Publish),
	}
}

func parsePub(cmd *cli.Context) (*mail.PubOptions, error) {
	a, err := parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	o := &mail.PubOptions{
		Account: a, Topic: cmd.Args().First(), Text: optional[string](cmd, "message"), Retain: cmd.Bool("retain"),
		Lines: cmd.Bool("lines"), JSON: cmd.Bool("json"),
	}
	switch {
	case !cmd.Args().Present():
		return nil, errors.New("TOPIC is missing: give the topic to publish to")
	case !isName(o.Topic) || !anyLength.ValidTopic(o.Topic):
		return nil, fmt.Errorf("invalid topic %q: it must be non-empty UTF-8, and the wildcards + and # are allowed only in subscriptions", o.Topic)
	case cmd.NArg() > 2:
		return nil, errors.New("TEXT must be one argument: put it in quotes")
	case cmd.NArg() == 2 && o.Text != nil:
		return nil, errors.New("-m and TEXT cannot be used together")
	case cmd.NArg() == 2:
		text := cmd.Args().Get(1)
		o.Text = &text
	}
	isStdin := o.Text != nil && *o.Text == "-"
	if cmd.Bool("clear-retained") {
		if o.Text != nil {
			return nil, errors.New("--clear-retained takes no text")
		}
		o.Text, o.Retain, o.Clear = new(string), true, true
	}
	if o.Lines && o.Text != nil {
		if cmd.Given("lines") {
			return nil, errors.New("--lines reads standard input, and cannot be used with TEXT, -m or --clear-retained")
		}
		o.Lines = false // the command line overrides SOTTO_LINES
	}
	if isStdin {
		o.Text = nil
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}
