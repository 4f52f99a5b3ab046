// Package brepletter reads the headers of the brep dialect's letters on behalf of the core, which knows no frames
// and does not import this package. It is separate from the dialect because packages node and webpush give it to
// the core too, before any brep session has begun.
package brepletter

import (
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

// IsCleartext reports whether m is a letter of a type that is not encrypted.
func IsCleartext(m *relay.Message) bool {
	if m.To.Realm != relay.RealmBrep || len(m.Data) < frame.BrepHeaderSize {
		return false
	}
	t := frame.Type(m.Data[frame.BrepTypeOffset])
	return t == frame.TypeData || t == frame.TypeSignedData
}

// A Reader finds the letters that cause pushes.
type Reader struct{}

var _ push.LetterReader = Reader{}

// ReadLetter implements push.LetterReader.
func (Reader) ReadLetter(e *inbox.Entry) (l push.Letter, ok bool) {
	if e.To.Realm != relay.RealmBrep || len(e.Data) < frame.BrepHeaderSize {
		return l, false
	}
	to, toIsKey := e.To.Key()
	from, fromIsKey := e.From.Key()
	id := inbox.ID(e.Data[frame.BrepIDOffset:]) // that of the entry may differ; see brepstore.ChooseID
	return push.Letter{To: to, From: from, ID: id}, toIsKey && fromIsKey && !wire.IsQuiet(id)
}
