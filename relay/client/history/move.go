package history

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// checkMove verifies a reply's claim that the group has moved, and returns a *client.MovedError if it is true. It returns
// nil if the reply makes no such claim, or if the move has been lifted since.
func (l *Log) checkMove(ctx context.Context, conn *exchange.Conn, r *logs.Reply) error {
	if r.Flags&logs.Moved == 0 {
		return nil
	}
	err := l.parts.Rosters.Moved(ctx, conn, l.group.Owner(), l.group.ID())
	if isMoved(err) {
		// Readers at the new relay would take a predecessor at this one for a gap.
		l.parts.Appends.SetLast(l.id, nil)
	}
	return err
}

func isMoved(err error) bool { return err != nil && errors.As(err, new(*client.MovedError)) }

func isRefusedForMove(r *logs.Reply) bool { return r.Code != 0 && r.Flags&logs.Moved != 0 }
