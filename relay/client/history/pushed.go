package history

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// A Log embeds these for package push. The aliases keep the embedded fields unexported.
type (
	sharedID    = extension.LogHolder
	entryOpener = extension.Opener[Entry]
)

// openPushed returns the entry in a frame, or nil unless a member has written that to this log.
func (l *Log) openPushed(f *frame.Brep) *Entry {
	view := l.parts.Rosters.Stored(l.group.Owner(), l.group.ID())
	if view == nil || f.Type != frame.TypeAppend {
		return nil
	}
	signed := crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature) == nil
	r := (&opener{log: l.id, view: view}).record(&storedFrame{Brep: *f, signed: signed})
	if !r.isValid() || r.former || len(r.items) == 0 {
		return nil
	}
	return &Entry{ID: r.id.String(), From: r.author, Time: r.head.time, Items: r.items}
}
