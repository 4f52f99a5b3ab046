package client

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// A Pending describes a message that will be resent after a reconnect, because it has no final
// receipt yet (see the package comment).
type Pending struct {
	ID     [16]byte
	To     crypto.PublicKey // zero for a publication
	Made   time.Time        // when Send created the message
	Size   int              // Size is the size of the frame in bytes.
	Status Status           // the highest receipt so far, or Queued

	// RecipientOnline reports that the recipient was connected, according to the relay's first receipt. It cannot be
	// verified. If it is set, a message that is Stored may already be on its way to the recipient.
	RecipientOnline bool

	// Refusal is not nil while the Client is retrying this message, or another message to the same destination. It is
	// the relay's answer to the latest attempt.
	Refusal error
}

// Pending returns the pending messages in sending order, whether or not their Send has
// returned.
func (c *Client) Pending() []Pending {
	all := []Pending{}
	c.out.Each(func(m *outbox.Message, r outbox.Report) {
		all = append(all, Pending{
			ID: m.Frame.ID, To: m.To, Made: m.Made, Size: m.Frame.Size(),
			Status: Status(r.Best), RecipientOnline: r.RecipientOnline, Refusal: r.Refusal,
		})
	})
	return all
}

// Cancel withdraws a pending message, and reports whether there was one with this ID. The
// message is not sent again, but may have arrived or be in transit. Its Send or Trace.Settled
// reports ErrCancelled, unless it has already reported a receipt.
func (c *Client) Cancel(id [16]byte) bool { return c.out.Cancel(id) }
