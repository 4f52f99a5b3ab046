package mail

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client"
)

// These limit the items, and their bytes, that can wait for receipts at the same time. An item over bytesInFlight is sent alone.
const (
	itemsInFlight = 64
	bytesInFlight = 1 << 20
)

// A posting is an item that is being sent on a goroutine of its own.
type posting struct {
	item
	checkUnchanged func() error

	done    chan struct{} // closed when receipt and err are set
	receipt client.Receipt
	err     error
}

func (p *posting) isDone() bool { return chans.Poll(p.done) }

// mustConclude reports whether the oldest of the postings is to be concluded before the next item is sent.
func mustConclude(open []*posting, next item) bool {
	bytes := next.size
	for _, p := range open {
		if p.isDone() {
			return true
		}
		bytes += p.size
	}
	return len(open) == itemsInFlight || len(open) > 0 && bytes > bytesInFlight
}

// sendInOrder sends the items and prints their receipts, both in order. After a failure, it starts no further item. The first
// item is sent alone, since most failures would affect all items. Later items do not wait for the receipts of earlier ones.
func (s *sender) sendInOrder(ctx context.Context, c *client.Client, items []item) error {
	var open []*posting // oldest first
	var failure error
	begun := 0
	s.Watchdog.Reset()
	for len(open) > 0 || failure == nil && begun < len(items) {
		awaitsFirst := begun == 1 && len(open) == 1
		if failure == nil && begun < len(items) && !awaitsFirst && !mustConclude(open, items[begun]) {
			open = append(open, s.begin(ctx, c, items[begun]))
			begun++
			continue
		}
		p := open[0]
		open = open[1:]
		<-p.done
		if failure != nil && errors.Is(p.err, client.ErrTooLarge) { // no transfer in parts is started after a failure
			s.Console.Warnf("%s was not sent", p.name)
			continue
		}
		err := s.conclude(ctx, c, p.item, p.receipt, p.err)
		if err == nil {
			s.Watchdog.Reset()
			err = p.checkUnchanged()
		}
		switch {
		case err == nil:
		case failure == nil && len(items) == 1:
			failure = err
		case failure == nil:
			failure = naming(p.item, err)
		default:
			s.Console.Warnf("%v", naming(p.item, err))
		}
	}
	if failure == nil {
		return nil
	}
	return fmt.Errorf("%w%s", failure, rest(items[begun:]))
}

// naming adds the item's name to the errors that report an unsent message, because conclude does not name the item in them.
func naming(it item, err error) error {
	if errors.As(err, new(*account.KeptError)) || errors.Is(err, account.ErrHeldUp) {
		return fmt.Errorf("%s: %w", it.name, err)
	}
	return err
}

// begin starts to send an item. It returns when the item is in the outbox or the attempt has ended, so that no later
// item can overtake it.
func (s *sender) begin(ctx context.Context, c *client.Client, it item) *posting {
	start := time.Now()
	earlier := make(map[[16]byte]bool) // earlier messages whose time does not distinguish them from the new one
	for _, m := range c.Pending() {
		if !m.Made.Before(start) {
			earlier[m.ID] = true
		}
	}
	isNew := func(m client.Pending) bool { return !m.Made.Before(start) && m.To == s.To && !earlier[m.ID] }
	p := &posting{item: it, checkUnchanged: s.watchFile(it), done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.receipt, p.err = s.postOrForget(ctx, c, it)
	}()
	for pause := 100 * time.Microsecond; !slices.ContainsFunc(c.Pending(), isNew); pause = min(2*pause, account.PollInterval) {
		select {
		case <-p.done:
			return p
		case <-time.After(pause):
		}
	}
	return p
}
