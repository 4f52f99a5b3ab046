package chat

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	minBatch       = 50     // entries that are fetched at once while a page lacks messages
	maxPageUpdates = 10_000 // so that a flood of introductions cannot make a page endless
)

// A Page is a part of a chat. It leaves out deleted messages.
type Page struct {
	Updates []Update // the oldest first; a gap after the last message is reported by one more update
	More    bool     // the chat goes further back, so Earlier may find messages
	Expired bool     // the chat begins with this page, and any earlier messages have expired

	chat    *Chat
	cursor  history.Cursor
	fetched *history.Page    // the earliest part of the log that has been fetched
	unused  []*history.Entry // those of its entries that precede the page
}

// Latest returns the last n messages, where n is 0 to 10,000. To follow the chat from there, pass the page's cursor to Read
// or Updates. A page has more than n messages if its first entry has several, and at most 10,000 updates.
func (c *Chat) Latest(ctx context.Context, n int) (*Page, error) {
	fetched, err := c.log.Latest(ctx, n)
	if err != nil {
		return nil, err
	}
	p := &Page{chat: c, cursor: fetched.Cursor(), fetched: fetched, unused: fetched.Entries}
	return p.fill(ctx, n, c.title.noteLatest)
}

// UpTo is like Latest for the messages before a position. For the cursor of an update, they end with that update.
func (c *Chat) UpTo(ctx context.Context, at history.Cursor, n int) (*Page, error) {
	fetched, err := c.log.UpTo(ctx, at, n)
	if err != nil {
		return nil, err
	}
	p := &Page{chat: c, cursor: fetched.Cursor(), fetched: fetched, unused: fetched.Entries}
	return p.fill(ctx, n, c.title.noteEarlier)
}

// Earlier returns the n messages before the page.
func (p *Page) Earlier(ctx context.Context, n int) (*Page, error) {
	earlier := &Page{chat: p.chat, fetched: p.fetched, unused: p.unused}
	earlier, err := earlier.fill(ctx, n, p.chat.title.noteEarlier)
	if err == nil && len(earlier.Updates) > 0 {
		earlier.cursor = earlier.Updates[len(earlier.Updates)-1].Cursor
	}
	return earlier, err
}

// Cursor returns the position after the page.
func (p *Page) Cursor() history.Cursor { return p.cursor }

// Messages returns the messages of the page's updates, the oldest first.
func (p *Page) Messages() []Message {
	var all []Message
	for _, u := range p.Updates {
		all = append(all, u.Messages...)
	}
	return all
}

// fill goes back through the log until the page has n messages, and passes the page's title to noteTitle.
func (p *Page) fill(ctx context.Context, n int, noteTitle func(Title)) (*Page, error) {
	var title Title
	for n > 0 && len(p.Updates) < maxPageUpdates && p.hasMore() {
		if len(p.unused) == 0 {
			fetched, err := p.fetched.Earlier(ctx, max(n, minBatch))
			if err != nil {
				return nil, err
			}
			p.fetched = fetched
			p.unused = fetched.Entries
			continue
		}
		last := len(p.unused) - 1
		u, given := updateOf(p.unused[last], p.chat.group.Owner())
		p.unused = p.unused[:last]
		p.Updates = append(p.Updates, u)
		title = given.then(title)
		n -= len(u.Messages)
	}
	noteTitle(title)
	slices.Reverse(p.Updates)
	var gap pendingGap
	for _, u := range p.Updates {
		gap.passTo(u)
	}
	p.More = p.hasMore()
	p.Expired = !p.More && p.fetched.Expired
	return p, nil
}

func (p *Page) hasMore() bool { return len(p.unused) > 0 || p.fetched.More }
