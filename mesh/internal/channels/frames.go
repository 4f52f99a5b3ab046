package channels

import (
	"encoding/binary"
	"unsafe"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

const (
	querySize = 8 + 32 + 16 + 1

	flagOpen  = 1 << 0 // the lookup is for an OPEN
	flagHolds = 1 << 1 // An answer sets flagHolds if the relay has the endpoint.
)

// A query is the payload of ENDPOINT_QUERY, which ENDPOINT_ANSWER repeats.
type query struct {
	number uint64
	lookupKey
}

func (q *query) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, q.number)
	dst = append(append(dst, q.client[:]...), q.endpoint[:]...)
	if q.open {
		return append(dst, flagOpen)
	}
	return append(dst, 0)
}

func decodeQuery(b []byte) (q query, holds bool, err error) {
	if len(b) != querySize {
		return q, false, frame.ErrMalformed
	}
	flags := b[querySize-1]
	q.number, q.open = binary.BigEndian.Uint64(b), flags&flagOpen != 0
	q.target = target{crypto.PublicKey(b[8:]), relay.Endpoint(b[40:])}
	return q, flags&flagHolds != 0, nil
}

// linkMessage returns a frame of this relay for Port.Offer. Unlike Link.Send, that does not queue it
// behind letters.
func linkMessage(t frame.Type, self crypto.PublicKey, payload []byte) *relay.Message {
	f := frame.Brep{Type: t, Sender: self, Payload: payload}
	return &relay.Message{Data: f.Append(nil)}
}

func channelMessage(from, to relay.Address, data []byte) relay.Message {
	return relay.Message{From: from, To: to, Form: frame.FormExtended, Flags: frame.FlagEphemeral, Ephemeral: true, Data: data}
}

// bounce answers the channel frame f, which came from p, unless it is a BOUNCE.
func bounce(p Port, f *frame.Brep, code relay.Code) {
	c, err := frame.DecodeChannel(f.Payload)
	if err != nil || c.Kind == frame.ChannelBounce {
		return
	}
	b := c.Bounce(f.Sender, frame.Code(code))
	answer := frame.Brep{Type: frame.TypeSealed, Sender: c.Recipient, Payload: b.Append(nil)}
	m := channelMessage(relay.Address{}, relay.KeyAddress(f.Sender), answer.Append(nil))
	p.Offer(&m, nil)
}

// borrowAddress returns the address of a client without allocating. It is valid while key is unchanged.
func borrowAddress(key *crypto.PublicKey) relay.Address {
	return relay.Address{Realm: relay.RealmBrep, Name: unsafe.String(&key[0], len(key))}
}
