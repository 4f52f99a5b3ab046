package history

import (
	"context"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// currentFlag returns the header flag that has a relay refuse an earlier epoch, or zero if it cannot.
func currentFlag(link *exchange.Link) uint8 {
	if slices.Contains(link.Features, logs.NoticesFeature) {
		return logs.FlagCurrent
	}
	return 0
}

// outdated is the refusal of a frame because of its epoch.
type outdated struct {
	epoch uint32
	reply *logs.Reply
}

// outdatedBy returns nil unless a reply asks for a frame to be sealed again.
func outdatedBy(link *exchange.Link, r *logs.Reply, epoch uint32) *outdated {
	if r.Code != frame.CodeExpired || currentFlag(link) == 0 {
		return nil
	}
	return &outdated{epoch: epoch, reply: r}
}

// sealingView is writableView. After a refusal it insists on a later epoch, so that a relay cannot keep a writer in a loop.
func (l *Log) sealingView(ctx context.Context, link *exchange.Link, seen *[16]byte, refused *outdated) (*extension.View, error) {
	if refused == nil {
		return l.writableView(ctx, link, seen)
	}
	v, err := l.writableView(ctx, link, &refused.reply.Roster)
	if err == nil && v.Current.Epoch <= refused.epoch {
		cause := refusal(refused.reply)
		return nil, fmt.Errorf("history: the relay refuses the group's epoch, but has no roster with a later one: %w", cause)
	}
	return v, err
}
