package group

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// This file prints the messages that have stayed at a group's former relays. Each relay is read once, from the one to which the
// position belongs. Where the group has been away and has returned, the owner's line about that causes a detour.

// readFormer prints what is unread at the relays from which the group has come here.
func (r *reader) readFormer(ctx context.Context) error {
	returned, err := r.forwards().ReturnedFrom(ctx)
	trail := r.record.trail()
	if len(trail) == 0 {
		trail = r.left
	}
	if err != nil || len(trail)+len(returned) == 0 {
		return err
	}
	isFound := resumeAt(r.position) == ""
	if isFound && len(trail) == 0 || !isFound && r.hasPosition(ctx) {
		return nil
	}
	known := slices.Concat(trail, slices.DeleteFunc(returned, trail.Has))
	for route := known; len(route) > 0 && err == nil; {
		at := route[0]
		route = route[1:]
		if at.RelayKey == r.here().RelayKey && isFound {
			break
		}
		err = r.readAt(ctx, at, func(ctx context.Context) bool {
			isFound = isFound || r.hasPosition(ctx)
			if !isFound { // the position may be at a relay from which the group returned to this one
				returned, _ := r.forwards().ReturnedFrom(ctx)
				returned = slices.DeleteFunc(returned, known.Has)
				known = known.Then(returned...)
				if len(returned) > 0 {
					route = returned.Then(at).Then(route...)
				}
			}
			return isFound
		})
		if isFound {
			route = route.Since(at) // detours have covered the others
		}
	}
	return err
}

// hasPosition reports whether the position belongs to the session's relay.
func (r *reader) hasPosition(ctx context.Context) bool {
	position := r.position
	if r.after != nil {
		position, _ = r.after.cursorIn(ctx, r.chat) // the start has no page before it
	}
	page, err := r.chat.UpTo(ctx, position, 1)
	if err != nil || len(page.Updates) == 0 || page.Updates[len(page.Updates)-1].ID == "" { // that is a gap
		return false
	}
	r.position = position
	return true
}

// readAbsence prints what was posted at another relay, if an update says that the group has returned from there.
func (r *reader) readAbsence(ctx context.Context, u chat.Update) error {
	if !forward.IsLine(u, r.group.Owner(), forward.ReturnedLine) {
		return nil
	}
	returned, err := r.forwards().ReturnedFrom(ctx)
	for _, at := range returned {
		if u.Messages[0].Text == forward.ReturnedLine+at.Relay {
			return r.readAt(ctx, at, func(context.Context) bool { return true })
		}
	}
	return err
}

// readAt prints what is unread at a relay that has not been read yet, provided that isWanted agrees once it is connected.
func (r *reader) readAt(ctx context.Context, at forward.Place, isWanted func(context.Context) bool) error {
	if r.visited.Has(at) {
		return nil
	}
	outer := r.session
	defer func() { r.session = outer }()
	err := outer.visit(ctx, at, visitWait, func(ctx context.Context, v *session) error {
		r.session = v // the files of those messages are there too
		if !isWanted(ctx) {
			return ctx.Err()
		}
		r.visited = append(r.visited, at)
		return r.readOn(ctx, false)
	})
	if err == nil || r.cannotShow || ctx.Err() != nil {
		return err
	}
	r.visited = append(r.visited, at)
	r.Console.Warnf("any unread messages at the group's former relay are skipped: %v", err)
	r.Console.Warnf("to fetch them later, run sotto read %s --after '%s'", r.name(), resumeAt(r.position))
	return nil
}
