package channels

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// A Receiver handles the frames of one link. Its Handle methods are called by one goroutine at a
// time.
type Receiver struct {
	router *Router
	link   *peering.Link
	port   Port

	// The message that is being delivered, so that none is allocated.
	message  relay.Message
	from, to crypto.PublicKey
}

// NewReceiver returns the receiving side of a link. Until it is closed, the Router sends over the
// link too.
func (r *Router) NewReceiver(l *peering.Link, port Port) *Receiver {
	r.ports[l] = port
	return &Receiver{router: r, link: l, port: port}
}

// Close is called when the link has ended.
func (in *Receiver) Close() { delete(in.router.ports, in.link) }

// HandleFrame delivers or bounces a channel frame. data is the encoding of f.
//
// The sender may be online here too, in another session. A refusal costs the other relay nothing,
// since any of its clients can cause one.
func (in *Receiver) HandleFrame(f *frame.Brep, data []byte, now time.Time) error {
	c, err := frame.DecodeChannel(f.Payload)
	if err != nil {
		return err
	}
	in.from, in.to = f.Sender, c.Recipient
	in.updateRoute(&c, now) // first, since the recipient may answer at once
	in.message = channelMessage(borrowAddress(&in.from), borrowAddress(&in.to), data)
	o := in.port.ArriveAtEndpoint(c.To, &in.message)
	in.message.Data = nil
	if o.Status == relay.Refused {
		bounce(in.port, f, o.Code)
	}
	return nil
}

// updateRoute records what c says about the location of its sender.
func (in *Receiver) updateRoute(c *frame.Channel, now time.Time) {
	r, source := in.router, target{in.from, c.From}
	wanted := r.cfg.Bound(borrowAddress(&in.to), c.To)
	r.cfg.Exec.Lock()
	defer r.cfg.Exec.Unlock()
	if c.Kind == frame.ChannelBounce {
		if code, _ := c.Bounced(); code == frame.CodeNotHere {
			r.forget(source, in.link.Key, now)
		}
	} else if wanted {
		r.learn(source, in.link.Key, now)
		in.link.Touch(now)
	}
}

// HandleQuery answers ENDPOINT_QUERY.
func (in *Receiver) HandleQuery(payload []byte) error {
	q, _, err := decodeQuery(payload)
	if err != nil {
		return err
	}
	answer := q.append(nil)
	if in.router.cfg.Bound(relay.KeyAddress(q.client), q.endpoint) {
		answer[querySize-1] |= flagHolds
	}
	in.port.Offer(linkMessage(frame.TypeEndpointAnswer, in.link.Self, answer), nil)
	return nil
}

// HandleAnswer handles ENDPOINT_ANSWER.
func (in *Receiver) HandleAnswer(payload []byte, now time.Time) error {
	q, holds, err := decodeQuery(payload)
	if err != nil {
		return err
	}
	r := in.router
	r.cfg.Exec.Lock()
	defer r.cfg.Exec.Unlock()
	if k := r.lookups[q.lookupKey]; k != nil && k.number == q.number {
		k.answered(in.link.Key, holds, now)
	}
	return nil
}
