package inbox

import (
	"context"
	"slices"
	"time"
)

// A Recipient summarizes one inbox for an operator, including expired messages that have not been purged.
type Recipient struct {
	Address  Address
	Messages int
	Bytes    int64 // Bytes is the total size of the messages' data.
	Oldest   time.Time

	// Dead is how many of the messages are dead jobs of a pool. Package relay/admin sets it, and a store leaves it zero.
	Dead int `json:",omitempty"`
}

// A Message is the metadata of a stored message, for an operator.
type Message struct {
	Seq     uint64
	From    Address
	Bytes   int // Bytes is the size of the message's data.
	Stored  time.Time
	Expires time.Time // zero: never
	Dead    bool      `json:",omitempty"` // see Recipient.Dead
}

// An Inspector is a Store that can describe its contents to an operator. Both methods include leased
// entries, and expired ones that have not been purged.
type Inspector interface {
	// Recipients lists all recipients, in order of their addresses.
	Recipients(ctx context.Context) ([]Recipient, error)

	// Messages lists a recipient's messages, oldest first.
	Messages(ctx context.Context, to Address) ([]Message, error)
}

// Recipients implements [Inspector].
func (m *Memory) Recipients(ctx context.Context) ([]Recipient, error) {
	addresses, err := m.Addressees(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(addresses, Address.Compare)
	list := make([]Recipient, 0, len(addresses))
	for _, to := range addresses {
		s, err := m.lock(ctx, to)
		if err != nil {
			return nil, err
		}
		if r := s.Summarize(to, func(k kept) time.Time { return k.stored }); r.Messages > 0 {
			list = append(list, r)
		}
		s.mu.Unlock()
	}
	return list, nil
}

// Messages implements [Inspector].
func (m *Memory) Messages(ctx context.Context, to Address) (list []Message, err error) {
	s, err := m.lock(ctx, to)
	if err != nil {
		return nil, err
	}
	defer s.mu.Unlock()
	for rec := range s.Of(to) {
		list = append(list, Message{Seq: rec.Seq, From: rec.From(), Bytes: rec.Size, Stored: rec.Value.stored, Expires: rec.Value.expires})
	}
	return list, nil
}

// Summarize describes the inbox of a recipient. stored returns the time at which a record was stored.
func (x *Index[V]) Summarize(to Address, stored func(V) time.Time) Recipient {
	r := Recipient{Address: to}
	for rec := range x.Of(to) {
		if r.Messages++; r.Messages == 1 {
			r.Oldest = stored(rec.Value)
		}
		r.Bytes += int64(rec.Size)
	}
	return r
}
