package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/group"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/output"
)

func postCommand() *cli.Command {
	return &cli.Command{
		Name:      "post",
		Summary:   "post messages and files to a group",
		ArgsUsage: "GROUP [FILE…]",
		Examples: []cli.Example{
			{Comment: "Post a text and a file.", Line: `sotto post team -m "The minutes" minutes.pdf`},
			{Comment: "Post each new line of a file.", Line: "tail -f app.log | sotto post team"},
			{Comment: "Post a report, if there is one.", Line: "tail errors.log | sotto post team --subject Errors --quiet"},
		},
		Description: "Posts the text of -m, and then each FILE. Without either, it posts each line of standard " +
			"input as it arrives, except empty ones. With -m - or --subject, all of that input is one message. " +
			"The FILE - is standard input too. Files are stored at the relay, encrypted, for as long as it allows.\n\n" +
			"Text is posted without colours and overwritten progress lines. A text of over 32 KiB is attached as a file. " +
			"Text must be UTF-8, or UTF-16 with a byte order mark; other lines are left out, and the exit code is then 1. " +
			"Binary data is refused or, within a text, left out; the exit code is then 3.\n\n" +
			"If the relay is unreachable, post keeps trying while standard input is open. " +
			"--timeout applies once the input has ended, or 4096 lines are waiting.\n\n" +
			"The exit code is 0 only if the relay has stored everything. What has failed is not sent later.",
		Flags: clientFlags(
			messageFlag(),
			cli.Verbatim("subject", "post one message that begins with this `TEXT`, followed by standard input").Once(),
			cli.Bool("quiet", "print only failures, and post nothing if the text or standard input is empty").Alias("q"),
			cli.Verbatim("name", "post the only FILE under this `NAME` (default: its own name, or stdin for -)").NoEnv(),
			asFlag(), timeoutFlag(),
		),
		Action: groupAction(1, -1, parsePost),
	}
}

func parsePost(cmd *cli.Context, shared *group.Options) (_ work, err error) {
	o := &group.PostOptions{Options: shared, Name: cmd.String("name"), Quiet: cmd.Bool("quiet")}
	o.Text, o.ReadsText = messageText(cmd)
	o.Files, err = parseFiles(cmd.Args().Tail(), o.Name, o.ReadsText)
	if err != nil {
		return nil, err
	}
	err = cmp.Or(checkTextFlag(cmd, "subject"), checkTextFlag(cmd, "message"))
	if err != nil {
		return nil, err
	}
	if o.Subject, err = output.Text(cmd.String("subject")); err != nil {
		return nil, fmt.Errorf("--subject: %w", err)
	}
	if o.Text, err = output.Text(o.Text); err != nil {
		return nil, fmt.Errorf("-m: %w; post it as a file", err)
	}
	o.Subject = strings.TrimSpace(o.Subject)
	if strings.TrimSpace(o.Text) == "" {
		o.Text = ""
	}
	switch {
	case o.Text != "" || o.ReadsText:
	case cmd.Given("message") && o.Quiet:
		return func(context.Context) error { return nil }, nil
	case cmd.Given("message") && o.Subject == "":
		return nil, errors.New("the text of -m is empty; with --quiet, that is no error")
	case !cmd.Given("message") && len(o.Files) == 0:
		o.ReadsText = cmd.IsSet("subject")
		o.ReadsLines = !o.ReadsText
	}
	return func(ctx context.Context) error {
		switch {
		case o.ReadsInput():
		case len(o.Files) > 0:
			defer cmd.Console.WarnOfUnreadInput("to post it too, add the argument -", o.Quiet || o.Text == "")
		default:
			defer cmd.Console.WarnOfUnreadInput("to post it below the text, use --subject instead of -m", o.Quiet)
		}
		return group.Post(ctx, o)
	}, nil
}
