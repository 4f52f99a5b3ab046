package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
)

func (p *program) blockCommand() *cli.Command {
	return p.blockListCommand((*client.Client).Block, &cli.Command{
		Name:  "block",
		Usage: "refuse messages from a sender",
		Description: "Makes the relay refuse new messages from KEY to you. KEY is the sender's full address,\n" +
			"which recv shows on a terminal, in its warnings and with --json. Topics, rooms and\n" +
			"mail that is already stored are not affected; see sotto recv --discard.",
	})
}

func (p *program) unblockCommand() *cli.Command {
	return p.blockListCommand((*client.Client).Unblock, &cli.Command{
		Name:        "unblock",
		Usage:       "accept messages from a blocked sender again",
		Description: "Undoes sotto block. It is not an error if KEY was not blocked.",
	})
}

func (p *program) reserveCommand() *cli.Command {
	return p.blockListCommand((*client.Client).Reserve, &cli.Command{
		Name:  "reserve",
		Usage: "keep room in your inbox for a contact",
		Description: "Makes the relay accept messages from KEY to you even when strangers have filled your\n" +
			"inbox. You can name up to 256 contacts. The relay learns who they are.",
	})
}

func (p *program) unreserveCommand() *cli.Command {
	return p.blockListCommand((*client.Client).Unreserve, &cli.Command{
		Name:        "unreserve",
		Usage:       "stop keeping room for a contact",
		Description: "Undoes sotto reserve. It is not an error if no room was reserved for KEY.",
	})
}

// blockListCommand completes a command that applies change to its argument.
func (p *program) blockListCommand(change func(*client.Client, context.Context, crypto.PublicKey) error, cmd *cli.Command) *cli.Command {
	cmd.ArgsUsage = "KEY"
	cmd.Flags = append(p.clientFlags(), p.durationFlag("timeout", 30*time.Second, "give up after this `TIME` without progress"))
	cmd.Action = func(ctx context.Context, cmd *cli.Command) error {
		b, err := p.parseBlock(cmd)
		if err != nil {
			return usage(ctx, cmd, err, true)
		}
		return failed(b.briefly(ctx, b.timeout, false, func(ctx context.Context, c *client.Client) error {
			err := change(c, ctx, b.key)
			if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeUnknownVerb {
				return fmt.Errorf("the relay at %s does not support sotto %s; ask its operator to upgrade", b.address, cmd.Name)
			}
			if err != nil {
				return b.explain(ctx, err)
			}
			return b.print(strings.TrimSuffix(cmd.Name, "e") + "ed")
		}))
	}
	return cmd
}

// A blockRequest holds the arguments of block, unblock, reserve or unreserve.
type blockRequest struct {
	*account
	key     crypto.PublicKey
	json    bool
	timeout time.Duration
}

func (p *program) parseBlock(cmd *cli.Command) (b *blockRequest, err error) {
	if cmd.NArg() != 1 {
		return nil, fmt.Errorf("%s requires one argument, the sender's full address", cmd.Name)
	}
	b = &blockRequest{json: cmd.Bool("json")}
	if b.key, _, err = parseContact(cmd.Args().First()); err != nil {
		return nil, fmt.Errorf("KEY: %w", err)
	}
	if b.account, err = p.parseAccount(cmd, "--relay", cmd.String("relay")); err != nil {
		return nil, err
	}
	b.timeout, err = timeout(cmd)
	return b, err
}

func (b *blockRequest) print(status string) error {
	if b.json {
		return writeJSON(b.p.stdout, struct {
			Key    string `json:"key"`
			Status string `json:"status"`
		}{b.key.String(), status})
	}
	_, err := fmt.Fprintf(b.p.stdout, "%.8v (%s): %s\n", b.key, b.key.Fingerprint(), status)
	return err
}
