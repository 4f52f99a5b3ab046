package mail

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// BlockOptions holds the arguments of sotto block, unblock, reserve or unreserve.
type BlockOptions struct {
	*account.Account
	Command string // one of those four
	Contact account.Contact
	JSON    bool
	Timeout time.Duration
}

var senderChanges = map[string]func(*client.Client, context.Context, crypto.PublicKey) error{
	"block": (*client.Client).Block, "unblock": (*client.Client).Unblock,
	"reserve": (*client.Client).Reserve, "unreserve": (*client.Client).Unreserve,
}

// Block changes how the relay treats the messages of one sender.
func Block(ctx context.Context, o *BlockOptions) error {
	return o.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		err := senderChanges[o.Command](c, ctx, o.Contact.Key)
		if err != nil {
			return o.Explain(ctx, err)
		}
		return o.print(strings.TrimSuffix(o.Command, "e") + "ed")
	})
}

func (o *BlockOptions) print(status string) error {
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, struct {
			Key     string `json:"key"`
			Status  string `json:"status"`
			Contact string `json:"contact,omitempty"`
		}{o.Contact.Key.String(), status, o.Contact.Name})
	}
	_, err := fmt.Fprintf(o.Console.Stdout, "%s: %s\n", o.Contact.Label(), status)
	return err
}
