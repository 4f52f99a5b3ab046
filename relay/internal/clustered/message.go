package clustered

import (
	"strings"

	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// encodeMessage returns a record body that begins with m, and has room for a few more fields.
func encodeMessage(m *msg.Message) membership.Body {
	b := make(membership.Body, 0, len(m.To.Name)+len(m.From.Name)+len(m.Data)+64)
	return b.Address(m.To).Address(m.From).ID(m.ID).Uint(uint64(m.Form)).Uint(uint64(m.Flags)).Bytes(m.Data)
}

// decodeMessage returns a message whose Data refers to the record.
func decodeMessage(d *membership.Decoder) *msg.Message {
	return &msg.Message{To: d.Address(), From: d.Address(), ID: d.ID(), Form: uint8(d.Uint()), Flags: uint8(d.Uint()), Data: d.Bytes()}
}

// owned returns a copy of a that does not point into a read buffer.
func owned(a msg.Address) msg.Address {
	return msg.Address{Realm: a.Realm, Name: strings.Clone(a.Name)}
}
