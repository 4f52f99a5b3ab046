package client

import (
	"context"
	"iter"
	"math"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A Publication is a message to a topic or room whose signature has been verified, or a marker
// for a gap. The application may keep and modify it.
type Publication struct {
	// Gap indicates that publications may be missing at this point: the connection was lost,
	// the relay dropped some, the buffer overflowed, or a Group's blinded names
	// changed. If it is set, all other fields are zero.
	Gap bool

	Topic    string           // the topic or room as the relay sees it, so possibly blinded
	From     crypto.PublicKey // the publisher, who signed the topic, ID and data
	ID       [16]byte         // chosen by the publisher; may be zero
	Data     []byte
	Retained bool // a stored value rather than a live publication; see Subscribe
}

// A sealer hides the content of publications from relays, and possibly their names. See grouptopics.Sealer.
type sealer interface {
	subscription.Opener
	FindGroup(context.Context) error
	AwaitKey(ctx context.Context, mayBeOffline bool) error
	Seal(to subscription.Key, data []byte) (subscription.Key, []byte, error)
	LockNames(context.Context) (unlock func(), err error)
	RecordRetained(ctx context.Context, name string, data []byte) error
}

func topicKey(name string) subscription.Key {
	return subscription.Key{Kind: subscription.Topic, Name: name}
}
func roomKey(name string) subscription.Key {
	return subscription.Key{Kind: subscription.Room, Name: name}
}

// A stream is what Subscription, Room and Watch have in common.
type stream struct {
	subs  *subscription.Set
	feed  *subscription.Feed
	count *counters
}

func (c *Client) subscribe(ctx context.Context, key subscription.Key, options []SubscribeOption) (stream, error) {
	o := subscribeOptionsOf(options)
	if o.sealer != nil {
		if err := o.sealer.FindGroup(ctx); err != nil {
			return stream{}, err
		}
	}
	feed, err := c.subs.Subscribe(ctx, key, o.buffer, o.sealer)
	return stream{c.subs, feed, c.count}, err
}

func (s *stream) publications(ctx context.Context) iter.Seq2[*Publication, error] {
	return func(yield func(*Publication, error) bool) {
		for {
			p, err := s.feed.Next(ctx, s.count.drop)
			if !yield((*Publication)(p), err) || err != nil {
				return
			}
		}
	}
}

func (s *stream) presences(ctx context.Context) iter.Seq2[Presence, error] {
	return func(yield func(Presence, error) bool) {
		for {
			p, err := s.feed.NextPresence(ctx)
			if !yield(Presence(p), err) || err != nil {
				return
			}
		}
	}
}

func (s *stream) close() { s.subs.Unsubscribe(s.feed, ErrClosed) }

// A publisher signs publications and puts them into the outbox. It is safe for concurrent use.
type publisher struct {
	identity *crypto.Identity
	out      *outbox.Outbox
	sends    *drain.Gate
}

// publish publishes to a topic or a room.
func (p *publisher) publish(ctx context.Context, to subscription.Key, data []byte, o sendOptions) (Receipt, error) {
	if !p.sends.Enter() {
		return Receipt{}, ErrClosed
	}
	defer p.sends.Leave()
	m, err := p.enqueue(ctx, to, data, o)
	if err != nil {
		return Receipt{}, err
	}
	return awaitReceipt(ctx, p.out, m)
}

func (p *publisher) enqueue(ctx context.Context, to subscription.Key, data []byte, o sendOptions) (*outbox.Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if o.sealer != nil {
		if err := o.sealer.AwaitKey(ctx, o.noWait); err != nil {
			return nil, err
		}
	}
	if o.retain && o.sealer != nil {
		unlock, err := o.sealer.LockNames(ctx)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	var err error
	switch {
	case o.sealer == nil:
	case o.retain && len(data) == 0: // the relay clears a value only if it sees no data
		to, err = o.sealer.Name(to)
	default:
		to, data, err = o.sealer.Seal(to, data)
	}
	switch {
	case err != nil:
		return nil, err
	case o.needsSealing():
		return nil, errNeedsSealing
	case o.frameType != 0 || o.ephemeral || o.until > Handed || o.retain && to.Kind != subscription.Topic:
		return nil, errPublishOption
	case len(to.Name) > math.MaxUint16 || len(data) > maxPayload-2-len(to.Name):
		return nil, ErrTooLarge
	}
	if o.retain && o.sealer != nil {
		if err := o.sealer.RecordRetained(ctx, to.Name, data); err != nil {
			return nil, err
		}
	}
	f := frame.Brep{Type: to.FrameType(), Flags: frame.FlagReceipt, ID: randomID(), Sender: p.identity.Public()}
	if o.retain {
		f.Flags |= frame.FlagRetain
	}
	content := frame.Publication{Name: []byte(to.Name), Content: data}
	f.Payload = content.Append(nil)
	f.Signature = crypto.SignFrame(p.identity, uint8(f.Type), f.ID, f.Payload)
	m := &outbox.Message{Topic: to.Name, Frame: f, Made: time.Now(), Until: outbox.Handed, Awaited: !o.noWait}
	return m, p.out.Enqueue(ctx, m)
}
