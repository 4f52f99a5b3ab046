package clustered

import (
	"strings"

	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// messageRecord returns a record that refers to m.Data. More fields can be appended to its Body.
func messageRecord(kind membership.Kind, m *msg.Message) membership.Record {
	b := make(membership.Body, 0, len(m.To.Name)+len(m.From.Name)+48)
	b = b.Address(m.To).Address(m.From).ID(m.ID).Uint(uint64(m.Form)).Uint(uint64(m.Flags))
	return membership.Record{Kind: kind, Body: b, Data: m.Data}
}

// decodeMessage returns a message whose Data refers to the record.
func decodeMessage(in *membership.Incoming) *msg.Message {
	return &msg.Message{To: in.Address(), From: in.Address(), ID: in.ID(), Form: uint8(in.Uint()), Flags: uint8(in.Uint()), Data: in.Data}
}

// owned returns a copy of a that does not point into a read buffer.
func owned(a msg.Address) msg.Address {
	return msg.Address{Realm: a.Realm, Name: strings.Clone(a.Name)}
}
