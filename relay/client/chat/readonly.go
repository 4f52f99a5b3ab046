package chat

import (
	"context"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

func (c *Chat) isReader() bool { return c.group.ReadOnly() && !c.group.CanWrite() }

// checkWriter returns an error that matches client.ErrReadOnly if the client is a reader. The log would refuse it too, but
// only after a file has been uploaded or erased.
func (c *Chat) checkWriter(ctx context.Context) error {
	if !c.group.ReadOnly() {
		return nil
	}
	// The client may just have been promoted or demoted.
	err := extension.PartsOf(c.group).Rosters.Compare(ctx, c.group.Owner(), c.group.ID())
	if err != nil {
		return err
	}
	if c.isReader() {
		return &client.RefusedError{Code: frame.CodeDenied, Reason: reason.ReadOnly}
	}
	return nil
}
