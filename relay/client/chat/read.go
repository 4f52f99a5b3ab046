package chat

import (
	"context"
	"iter"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// An Update is what one entry of the chat's log brings: messages, an introduction or a deletion. One without an author
// only carries flags.
type Update struct {
	ID     string           // of the entry and its messages; empty for a deletion
	From   crypto.PublicKey // the author
	Time   time.Time        // by the author's clock
	Former bool             // the author is no longer a member or, in a read-only group, is not a writer now
	Name   string           // what the author calls itself; may be empty

	Messages []Message // usually one; none in an introduction
	Deleted  string    // the ID of messages that From has deleted, and that the application should remove

	Gap      bool // messages may be missing before this update
	Expired  bool // the chat begins here, and any earlier messages have expired
	CaughtUp bool // the chat had nothing later

	Cursor history.Cursor // where to resume once the update is handled
}

// updateOf decodes an entry, and also returns the title that it gives.
func updateOf(e *history.Entry, owner crypto.PublicKey) (Update, Title) {
	u := Update{
		ID: e.ID, From: e.From, Time: e.Time, Former: e.Former, Deleted: e.Deleted,
		Gap: e.Gap, Expired: e.Expired, CaughtUp: e.CaughtUp, Cursor: e.Cursor(),
	}
	var title Title
	for _, m := range MessagesOf(e) {
		title = title.then(titleOf(m, owner))
		if m.Name != "" {
			u.Name = m.Name
		}
		if !m.IsIntroduction() {
			m.Gap = e.Gap && len(u.Messages) == 0
			u.Messages = append(u.Messages, m)
		}
	}
	return u, title
}

// Updates yields all that has happened in the chat after a position, and then waits for more. The zero Cursor is the start.
// When the reader has caught up, it gets an Update with CaughtUp set, even if nothing was new.
//
// The sequence ends as that of [history.Log.Read] does. At a relay that the group has left, it ends with a
// [*client.MovedError] after the last update there. The same cursor then works at the new relay, where it leads to a gap.
func (c *Chat) Updates(ctx context.Context, from history.Cursor) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		for e, err := range c.log.Read(ctx, from) {
			if err != nil {
				yield(Update{}, err)
				return
			}
			u, title := updateOf(e, c.group.Owner())
			c.title.noteLatest(title)
			if !yield(u, nil) {
				return
			}
		}
	}
}

// Read is like [Chat.Updates], but yields only the messages, including the client's own. A gap is reported by the next message.
//
// Resuming at a message's Cursor repeats its entry if that has further messages, so that none is missed.
func (c *Chat) Read(ctx context.Context, from history.Cursor) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		before := from
		var gap pendingGap
		for u, err := range c.Updates(ctx, from) {
			if err != nil {
				yield(Message{}, err)
				return
			}
			gap.passTo(u)
			for i, m := range u.Messages {
				m.Cursor = before
				if i == len(u.Messages)-1 {
					m.Cursor = u.Cursor
				}
				if !yield(m, nil) {
					return
				}
			}
			before = u.Cursor
		}
	}
}

// A pendingGap is a gap that no message has reported yet.
type pendingGap struct{ isPending bool }

// passTo takes the next update, and marks its first message if there has been a gap since the previous message.
func (g *pendingGap) passTo(u Update) {
	g.isPending = g.isPending || u.Gap
	if len(u.Messages) > 0 {
		u.Messages[0].Gap = g.isPending
		g.isPending = false
	}
}

// After returns the position after the message with an ID, as [history.Log.After] does.
func (c *Chat) After(ctx context.Context, id string) (history.Cursor, error) {
	return c.log.After(ctx, id)
}
