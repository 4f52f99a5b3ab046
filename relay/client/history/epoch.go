package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// outdated is the refusal of a frame because of its epoch or a move, or because the client has been removed or demoted.
// A writer also keeps a temporary failure in one, since it holds back the later entries in the same way.
type outdated struct {
	epoch uint32
	reply *logs.Reply
}

// outdatedBy returns nil unless a reply calls for comparing rosters, after which the frame may be sealed again.
func outdatedBy(r *logs.Reply, epoch uint32) *outdated {
	if r.Code == frame.CodeExpired || r.Code == frame.CodeNotInRoom || isRefusedForMove(r) || isRefusedAsReader(r) {
		return &outdated{epoch: epoch, reply: r}
	}
	return nil
}

// sealingView is writableView. After a refusal it insists on a later epoch, so that a relay cannot keep a writer in a loop.
// If the result shows the client as a reader, the relay's roster does too.
func (l *Log) sealingView(ctx context.Context, conn *exchange.Conn, seen *[16]byte, refused *outdated) (*extension.View, error) {
	if refused == nil {
		v, err := l.writableView(ctx, conn, seen)
		if err == nil && l.isReader(v) {
			return l.latestView(ctx, conn)
		}
		return v, err
	}
	if isRefusedForMove(refused.reply) {
		return nil, cmp.Or(l.checkMove(ctx, conn, refused.reply), refusal(refused.reply))
	}
	v, err := l.writableView(ctx, conn, &refused.reply.Roster)
	switch {
	case err == nil && v.Current.Epoch > refused.epoch:
		return v, nil
	case refused.reply.Code == frame.CodeNotInRoom:
		return nil, unlistedError(refused.reply, err)
	case err != nil:
		return nil, err
	case isRefusedAsReader(refused.reply):
		return nil, errReadOnly
	}
	cause := refusal(refused.reply)
	return nil, fmt.Errorf("history: the relay refuses the group's epoch, but has no roster with a later one: %w", cause)
}

// unlistedError returns the error of a reply with the code not-in-room. compared is the result of comparing rosters after it,
// which tells a removal from a lost roster.
func unlistedError(r *logs.Reply, compared error) error {
	switch {
	case compared == nil:
		return refusal(r)
	case errors.Is(compared, client.ErrNoGroupKey):
		return fmt.Errorf("%w (%w)", compared, refusal(r))
	}
	return compared
}
