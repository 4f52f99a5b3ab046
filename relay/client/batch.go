package client

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A batch is sealed and written in parts of this size, so that a long one takes little memory.
const (
	batchLetters = 256
	batchBytes   = 1 << 20
)

// An Outgoing is a letter for [Client.SendBatch]. Its fields are the arguments of [Client.Send].
type Outgoing struct {
	To      crypto.PublicKey
	Content Content
	Options []SendOption
}

// SendBatch is like a call of [Client.Send] with [NoWait] for each letter, but up to 256 letters or 1 MiB share one
// write to the Store. It returns when all letters are queued. Their results go to Trace.Settled, and [Client.Flush]
// waits for the relay. Like Send, it waits while a recipient's inbox is full.
//
// A batch is not a transaction. At the first letter that cannot be queued, SendBatch returns the error, and the receipts of those
// before it. If the Client has ended or the Store has failed, the next Client may still send some of the others. With
// [IdempotencyKey], the whole batch can safely be sent again.
func (c *Client) SendBatch(ctx context.Context, letters []Outgoing) ([]Receipt, error) {
	if !c.work.Sends.Enter() {
		return nil, ErrClosed
	}
	defer c.work.Sends.Leave()
	receipts := make([]Receipt, 0, len(letters))
	for len(receipts) < len(letters) {
		part, prepareErr := c.sender.preparePart(ctx, letters[len(receipts):])
		queued, err := c.out.EnqueueBatch(ctx, part)
		for _, m := range part[:queued] {
			receipts = append(receipts, Receipt{ID: m.Frame.ID, Status: Queued})
		}
		if err == nil {
			err = prepareErr
		}
		if err != nil {
			return receipts, fmt.Errorf("%w (at index %d of the batch)", err, len(receipts))
		}
	}
	return receipts, nil
}

// preparePart prepares as many letters as share a write. With an error, it returns those before the one that has failed.
func (s *sender) preparePart(ctx context.Context, letters []Outgoing) (part []*outbox.Message, err error) {
	letters = nextPart(letters)
	if recipients := s.cardHolders(letters); len(recipients) > 1 {
		s.awaitFirstLogin(ctx)
		stop := s.sealer.Contacts.Prefetch(ctx, recipients, request.MaxOpen)
		defer stop()
	}
	for _, l := range letters {
		o := sendOptionsOf(l.Options)
		o.noWait = true
		err = s.retrying(ctx, func() error {
			m, err := s.prepare(ctx, l.To, l.Content, o)
			if err == nil {
				part = append(part, m)
			}
			return err
		})
		if err != nil {
			break
		}
	}
	return part, err
}

// nextPart returns the letters that share the next write.
func nextPart(letters []Outgoing) []Outgoing {
	bytes := 0
	for i, l := range letters {
		bytes += len(l.Content.Data)
		if i == batchLetters || i > 0 && bytes > batchBytes {
			return letters[:i]
		}
	}
	return letters
}

// cardHolders returns the distinct recipients whose cards are needed to seal letters.
func (s *sender) cardHolders(letters []Outgoing) (recipients []crypto.PublicKey) {
	seen := make(map[crypto.PublicKey]bool)
	for _, l := range letters {
		if seen[l.To] || sendOptionsOf(l.Options).frameType != 0 {
			continue
		}
		seen[l.To] = true
		if _, manual := s.sealer.ManualKey(l.To); !manual {
			recipients = append(recipients, l.To)
		}
	}
	return recipients
}
