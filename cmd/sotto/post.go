package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/group"
)

func postCommand() *cli.Command {
	return &cli.Command{
		Name:      "post",
		Summary:   "post messages and files to a group",
		ArgsUsage: "GROUP [FILE…]",
		Examples: []cli.Example{
			{Comment: "Post a text and a file.", Line: "sotto post team -m 'The minutes' minutes.pdf"},
			{Comment: "Post each new line of a file.", Line: "tail -f app.log | sotto post team"},
		},
		Description: "Posts the text of -m, and then each FILE. Without either, it posts each line of standard\n" +
			"input as it arrives, except empty ones. A text is limited to 32 KiB. Files are stored at the\n" +
			"relay, encrypted, for as long as it allows.\n\n" +
			"A line that is too long or not UTF-8 is skipped with a warning; the exit code is then 3 if\n" +
			"others were stored. If the connection is lost, post keeps reconnecting while standard input\n" +
			"is open. --timeout applies once the input has ended, or 4096 lines are waiting.\n\n" +
			"The exit code is 0 only if the relay has stored everything. What has failed is not sent later.",
		Flags:  clientFlags(messageFlag(), asFlag(), timeoutFlag()),
		Action: groupAction(1, -1, parsePost),
	}
}

func parsePost(cmd *cli.Context, shared *group.Options) (work, error) {
	o := &group.PostOptions{Options: shared, Text: cmd.String("message"), Files: cmd.Args().Tail()}
	if cmd.Given("message") && strings.TrimSpace(o.Text) == "" {
		return nil, errors.New("the text of -m is empty")
	} else if err := group.CheckText(o.Text); err != nil {
		return nil, fmt.Errorf("-m: %w", err)
	}
	return func(ctx context.Context) error { return group.Post(ctx, o) }, nil
}
