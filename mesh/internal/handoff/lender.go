package handoff

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

// A Lender decides which relay gets the mail that is stored here for an absent client. There is at
// most one current transfer for each client.
type Lender struct {
	cfg        *Config
	holdings   *locate.Holdings
	registry   *locate.Registry
	attested   *locate.Attested
	arrivals   *arrivals
	departures *departures
	borrowed   *Borrowed
	current    map[crypto.PublicKey]*transfer // current has transfers only for clients in holdings.
}

// Stored records that there is mail for an absent client, and resumes any transfer of it.
func (ld *Lender) Stored(client crypto.PublicKey, now time.Time) {
	ld.holdings.Add(client, now)
	ld.current[client].resume()
}

// Forget stops announcing and transferring the mail of a client.
func (ld *Lender) Forget(client crypto.PublicKey) {
	ld.holdings.Remove(client)
	ld.current[client].stop()
	delete(ld.current, client)
}

// Reclaim is like Forget, but also releases the leased entries before it returns.
func (ld *Lender) Reclaim(client crypto.PublicKey) {
	t := ld.current[client]
	ld.Forget(client)
	if t != nil {
		t.release(t.takeLeases(func(*lease) bool { return true }))
	}
}

// request starts or continues a transfer over a link, for a verified FETCH.
func (ld *Lender) request(ls *Leases, a *locate.Attachment, credit int, now time.Time) {
	l := ls.link
	if !ld.holdings.Has(a.Client) || !ld.cfg.Exec.Running() {
		return
	}
	t := ld.current[a.Client]
	elsewhere := ld.registry.Latest(a.Client, a.Relay, now)
	if elsewhere != nil && elsewhere.NotAfter.After(a.NotAfter) ||
		t != nil && !t.stopped && !t.isClaimed && t.leases.link.Key != l.Key && t.until.After(a.NotAfter) {
		l.Ignore("attachment to a relay that the client has left")
		return
	}
	t = ld.transferOver(ls, a.Client)
	t.renewed = t.renewed || a.NotAfter.After(t.until)
	t.credit, t.until, t.isClaimed = credit, a.NotAfter, false
	t.resume()
}

// claim is request for a CLAIM, which proves nothing. It therefore counts only for a client that is not known to attach.
func (ld *Lender) claim(ls *Leases, c *linkframe.Claim, now time.Time) {
	t := ld.current[c.Client]
	isFetched := t != nil && !t.isClaimed && !t.over(now)
	if !ld.holdings.Has(c.Client) || !ld.cfg.Exec.Running() || ld.attested.Has(c.Client) || isFetched {
		return
	}
	if c.First {
		t.stop()
	}
	t = ld.transferOver(ls, c.Client)
	t.credit = FetchBatch
	t.until = now.Add(locate.MaxAttachment)
	t.isClaimed = true
	t.resume()
}

// transferOver returns a client's transfer over a link. If that is a new one, the previous one is stopped.
func (ld *Lender) transferOver(ls *Leases, client crypto.PublicKey) *transfer {
	t := ld.current[client]
	if t == nil || t.leases != ls || t.stopped {
		t.stop()
		t = newTransfer(ld, ls, client, t)
		ld.current[client] = t
		ld.holdings.BeginFetch(client)
		ls.transfers[t] = struct{}{}
	}
	return t
}

// idle cleans up after a transfer that has no goroutine.
func (ld *Lender) idle(t *transfer) {
	to, over := locate.AddressOf(t.client), t.over(time.Now())
	if over {
		delete(t.leases.transfers, t)
	}
	switch {
	case !ld.holdings.Has(t.client): // the client is here, or was
		ld.cfg.Exec.Later(func() { ld.cfg.Server.Flush(to) })
	case ld.current[t.client] != t: // its successor has skipped the entries that it had leased
		ld.current[t.client].resume()
	case !ld.cfg.Server.Waiting(to):
		ld.Forget(t.client)
	case over:
		delete(ld.current, t.client)
		ld.holdings.AbortFetch(t.client)
	}
}

// Leases holds the entries that are being transferred over one link.
type Leases struct {
	lender    *Lender
	link      *peering.Link
	transfers map[*transfer]struct{}
	byNumber  map[uint64]*lease
	bytes     int
	last      uint64 // the last number given out
}

// A lease is an entry that has been sent and awaits DONE.
type lease struct {
	transfer *transfer
	number   uint64 // number is the entry's number on the link.
	seq      uint64 // seq is its number in the inbox.
	size     int
	arrives  time.Time // arrives is the latest time at which it should reach the other relay.
}

// NewLeases returns the state for a new link.
func (ld *Lender) NewLeases(l *peering.Link) *Leases {
	return &Leases{lender: ld, link: l, transfers: make(map[*transfer]struct{}), byNumber: make(map[uint64]*lease)}
}

func (ls *Leases) add(t *transfer, e *inbox.Entry, now time.Time) *lease {
	ls.last++
	x := &lease{transfer: t, number: ls.last, seq: e.Seq, size: len(e.Data), arrives: ls.link.Traffic.Sent(len(e.Data), now)}
	ls.byNumber[x.number] = x
	ls.bytes += x.size
	ls.link.Traffic.Unanswered++
	t.unanswered[x] = struct{}{}
	t.bytes += x.size
	return x
}

func (ls *Leases) remove(x *lease) {
	delete(ls.byNumber, x.number)
	ls.bytes -= x.size
	ls.link.Traffic.Unanswered--
	delete(x.transfer.unanswered, x)
	x.transfer.bytes -= x.size
}

// HandleFetch handles FETCH from the relay where a client has attached.
func (ls *Leases) HandleFetch(payload []byte, now time.Time) error {
	f, err := linkframe.DecodeFetch(payload)
	if err != nil {
		return err
	}
	switch a, err := locate.Verify(&f.Attachment, now); {
	case errors.Is(err, locate.ErrValidity):
		ls.link.Ignore("attachment of another time")
	case err != nil || a.Relay != ls.link.Key:
		ls.link.Reject(3, "mail asked for without an attachment")
	default:
		ls.lender.cfg.Exec.Lock()
		defer ls.lender.cfg.Exec.Unlock()
		ls.link.Touch(now)
		ls.lender.request(ls, a, int(min(f.Max, 1<<16)), now)
	}
	return nil
}

// HandleClaim handles CLAIM from the relay where a client has logged in without an attachment.
func (ls *Leases) HandleClaim(payload []byte, now time.Time) error {
	c, err := linkframe.DecodeClaim(payload)
	if err != nil {
		return err
	}
	ls.lender.cfg.Exec.Lock()
	defer ls.lender.cfg.Exec.Unlock()
	ls.link.Touch(now)
	ls.lender.claim(ls, &c, now)
	return nil
}

// HandleDone handles DONE, which says that the other relay has stored some entries.
func (ls *Leases) HandleDone(payload []byte, now time.Time) error {
	ls.lender.cfg.Exec.Lock()
	defer ls.lender.cfg.Exec.Unlock()
	ls.link.Touch(now)
	for {
		number, rest, err := linkframe.DecodeEntryNumber(payload)
		if err != nil {
			return err
		}
		if x := ls.byNumber[number]; x != nil {
			ls.remove(x)
			ls.link.Traffic.Answered()
			x.transfer.done = append(x.transfer.done, x.seq)
			chans.Signal(x.transfer.wake)
		} else { // its lease has run out
			ls.link.Wasted(now)
		}
		if payload = rest; len(payload) == 0 {
			return nil
		}
	}
}

// Close stops the transfers over a link that has ended.
func (ls *Leases) Close() {
	for t := range ls.transfers {
		t.stop()
		if !t.running {
			ls.lender.idle(t)
		}
	}
}
