package brep

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

var errOtherRecipient = errors.New("brep: the payload of a letter must begin with the key in Message.To")

// PrepareMessage is called by [relay.Server.Deliver]. It returns an error unless a message for a key is a whole frame,
// and takes the message's ID and sender from that frame where the recipient needs them to open and acknowledge it.
func (Dialect) PrepareMessage(m *relay.Message) error {
	if m.To.Realm != relay.RealmBrep {
		return nil
	}
	f, err := frame.DecodeBrep(m.Data)
	if err != nil {
		return fmt.Errorf("brep: Message.Data must be an encoded frame.Brep; "+
			"to send other data, connect a client.Client through Server.Dial or Node.Dialer: %w", err)
	}
	switch f.Type {
	case frame.TypeData, frame.TypeSignedData, frame.TypeEncryptedData, frame.TypeSealed:
	default:
		return nil
	}
	if len(f.Payload) < recipientSize || string(f.Payload[:recipientSize]) != m.To.Name {
		return errOtherRecipient
	}
	if f.Type == frame.TypeSealed { // its signature covers the ID
		m.ID = f.ID
	}
	if m.ID != (relay.ID{}) {
		m.From = relay.KeyAddress(f.Sender)
	}
	return nil
}
