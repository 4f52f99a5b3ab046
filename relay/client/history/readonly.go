package history

import (
	"context"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// errReadOnly is what the relay would answer to a reader. It matches client.ErrReadOnly.
var errReadOnly = &client.RefusedError{Code: frame.CodeDenied, Reason: reason.ReadOnly}

func isRefusedAsReader(r *logs.Reply) bool { return cause.Is(r.Code, r.Reason, cause.ErrReadOnly) }

// isReader reports whether the client may only read the log.
func (l *Log) isReader(v *extension.View) bool { return v.Admins.IsReader(l.parts.Identity.Public()) }

// readerError returns why a reader cannot write. A move comes first, since it may be a writer at the new relay.
func (l *Log) readerError() error {
	if err := l.group.Err(); isMoved(err) {
		return err
	}
	return errReadOnly
}

// latestView is writableView, but first asks the relay which roster it has, since the client may just have become an admin.
func (l *Log) latestView(ctx context.Context, conn *exchange.Conn) (*extension.View, error) {
	reply, err := conn.Call(ctx, newFrame(frame.TypeRead, (&logs.Read{Log: l.id, Mode: logs.Check}).Append(nil)))
	if err != nil {
		return nil, err
	}
	if err := l.checkMove(ctx, conn, reply); err != nil && !isMoved(err) { // Group.Err now reports the move
		return nil, err
	}
	return l.writableView(ctx, conn, &reply.Roster)
}
