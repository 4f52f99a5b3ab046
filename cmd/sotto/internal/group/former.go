package group

import (
	"cmp"
	"context"
	"slices"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// This file prints the messages that have stayed at a group's former relays.

// A detour names the relays that may have unread messages.
type detour struct {
	places      forward.Trail
	needsAnchor bool // see readAt
}

// detourBefore returns where to read before an update is printed.
func (r *reader) detourBefore(ctx context.Context, u chat.Update, isFirst bool) (detour, error) {
	hasPosition := resumeAt(r.position) != ""
	lacksAnchor := isFirst && (u.Gap || !hasPosition)
	if !lacksAnchor && !forward.IsLine(u, r.group.Owner(), forward.ReturnedLine) {
		return detour{}, nil
	}
	returned, err := r.forwards().ReturnedFrom(ctx)
	switch {
	case err != nil || !lacksAnchor:
		return detour{places: returned}, err
	case !hasPosition && len(returned) > 0:
		return detour{}, nil // the chat begins here
	}
	trail := r.record.trail()
	if len(trail) == 0 {
		trail = r.left
	}
	return detour{places: trail.Then(returned...).Without(r.here()), needsAnchor: hasPosition}, nil
}

// readAt prints what is unread at some relays. With needsAnchor, it begins at the one to which the position belongs.
func (r *reader) readAt(ctx context.Context, places forward.Trail, needsAnchor bool) error {
	current := r.session
	defer func() { r.session = current }()
	var printErr error
	readThere := func(ctx context.Context, v *session) (err error) {
		r.session = v // the files of those messages are there too
		from := r.position
		if r.after != nil && needsAnchor {
			from, err = r.after.cursorIn(ctx, v.chat)
		}
		if err != nil {
			return err
		}
		for u, err := range v.chat.Updates(ctx, from) {
			if err != nil || needsAnchor && u.Gap {
				return err
			}
			needsAnchor = false
			u.Former = u.Former || !isMember(current.group, u.From) // the former relay learns of no later removal
			printErr = r.show(ctx, u)
			if printErr != nil || u.CaughtUp {
				break
			}
		}
		return printErr
	}
	for _, at := range places {
		err := current.visit(ctx, at, visitWait, readThere)
		if printErr != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		if err != nil {
			r.Console.Warnf("any unread messages at the group's former relay are skipped: %v", err)
			r.Console.Warnf("to fetch them later, run sotto read %s --after '%s'", r.name(), resumeAt(r.position))
		}
	}
	return nil
}

func isMember(g *client.Group, key crypto.PublicKey) bool {
	return key == g.Owner() || slices.Contains(g.Members(), key)
}
