package group

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// This file prints the messages that have stayed at a group's former relays.

// announcedURL returns the URL in the owner's message that goes with a forward, or "".
func announcedURL(u chat.Update, owner crypto.PublicKey) string {
	if u.From != owner || len(u.Messages) == 0 || !strings.HasPrefix(u.Messages[0].Text, forward.Line) {
		return ""
	}
	return u.Messages[0].Text[len(forward.Line):]
}

// formerRelays returns the relays that may have unread messages, in order.
func (r *reader) formerRelays(ctx context.Context) []place {
	places := r.left[r.leftRead:]
	r.leftRead = len(r.left)
	if len(places) == 0 && r.record.Former != nil {
		places = []place{*r.record.Former}
	}
	if len(places) > 0 && resumeAt(r.position) == "" {
		url, _, _ := r.forwards().ReturnedFrom(ctx)
		if url != "" {
			return nil // the chat begins here, and readAbsence fetches the rest
		}
	}
	return places
}

// readAbsence prints what was posted at the announced relay, if the group has come back from there.
func (r *reader) readAbsence(ctx context.Context, announced string) error {
	url, key, err := r.forwards().ReturnedFrom(ctx)
	if err != nil || url != announced {
		return ctx.Err() // a member may have caused any other error
	}
	return r.readAt(ctx, []place{{url, key}}, false)
}

// readAt prints what is unread at some relays. With needsAnchor, it begins at the one to which the position belongs.
func (r *reader) readAt(ctx context.Context, places []place, needsAnchor bool) error {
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
		}
	}
	return nil
}

func isMember(g *client.Group, key crypto.PublicKey) bool {
	return key == g.Owner() || slices.Contains(g.Members(), key)
}
