package group

import (
	"context"
	"errors"
	"regexp"

	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// entryID matches the text of history.Entry.ID. That of a cursor is longer.
var entryID = regexp.MustCompile(`^[\w-]{40}$`)

// A Position is a place in a chat that the user has named. The zero Position is the start.
type Position struct {
	id     string // of the entry before it; if empty, the cursor counts
	cursor history.Cursor
}

// ParsePosition reads a message's id, or the field resume of read --json. An empty text is the start.
func ParsePosition(text string) (*Position, error) {
	if entryID.MatchString(text) {
		return &Position{id: text}, nil
	}
	p := new(Position)
	if p.cursor.UnmarshalText([]byte(text)) != nil {
		return nil, errors.New("give the field id or resume of a line of sotto read --json, " +
			"or an empty value to read from the start")
	}
	return p, nil
}

func (p *Position) cursorIn(ctx context.Context, room *chat.Chat) (history.Cursor, error) {
	if p.id == "" {
		return p.cursor, nil
	}
	return room.After(ctx, p.id)
}

// resumeAt returns the text that ParsePosition reads as c.
func resumeAt(c history.Cursor) string {
	text, _ := c.MarshalText() // it cannot fail
	return string(text)
}

// IsPostID reports whether text has the form of a post's ID.
func IsPostID(text string) bool { return entryID.MatchString(text) }
