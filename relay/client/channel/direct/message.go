package direct

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
)

// A kind is the first byte of a message on the control channel. Only an offer has more:
//
//	endpoint 16 ‖ hash of the certificate 32 ‖ up to 8 × (IP address 16 ‖ port u16)
type kind uint8

const (
	kindOffer kind = 1
	kindBusy  kind = 2 // The listener sends this in place of its offer. It means "try again later".
	kindPing  kind = 3 // The dialer sends this, and the listener returns it.
	kindGo    kind = 4 // The dialer sends this. It means "connect now".
)

const (
	maxCandidates = 8
	candidateSize = 16 + 2
	offerSize     = 1 + 16 + sha256.Size // without candidates
)

type message struct {
	kind       kind
	endpoint   [16]byte
	hash       [sha256.Size]byte
	candidates []netip.AddrPort
}

func (m *message) encode() []byte {
	b := []byte{byte(m.kind)}
	if m.kind != kindOffer {
		return b
	}
	b = slices.Concat(b, m.endpoint[:], m.hash[:])
	for _, c := range m.candidates {
		ip := c.Addr().As16()
		b = binary.BigEndian.AppendUint16(append(b, ip[:]...), c.Port())
	}
	return b
}

func decodeMessage(b []byte) (m message, ok bool) {
	if len(b) == 0 {
		return message{}, false
	}
	if m.kind = kind(b[0]); m.kind != kindOffer {
		return m, len(b) == 1
	}
	if rest := len(b) - offerSize; rest < 0 || rest%candidateSize != 0 || rest > maxCandidates*candidateSize {
		return message{}, false
	}
	m.endpoint, m.hash = [16]byte(b[1:]), [sha256.Size]byte(b[17:])
	for c := range slices.Chunk(b[offerSize:], candidateSize) {
		m.candidates = append(m.candidates, netip.AddrPortFrom(netip.AddrFrom16([16]byte(c)).Unmap(), binary.BigEndian.Uint16(c[16:])))
	}
	return m, true
}

func sendMessage(ctx context.Context, c *channel.Channel, m message) error {
	return explainRelayError(c.Send(ctx, m.encode()))
}

// receiveMessage returns the next message, which must be of one of the given kinds.
func receiveMessage(ctx context.Context, c *channel.Channel, kinds ...kind) (message, error) {
	b, err := c.Receive(ctx)
	if err != nil {
		return message{}, explainRelayError(err)
	}
	m, ok := decodeMessage(b)
	if !ok || !slices.Contains(kinds, m.kind) {
		return message{}, routing.ErrMalformed
	}
	return m, nil
}
