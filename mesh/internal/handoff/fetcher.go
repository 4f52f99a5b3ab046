package handoff

import (
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

const (
	// FetchBatch is the number of entries that one FETCH asks for.
	FetchBatch = 256

	// MaxFetches limits the relays that are asked for the mail of one client.
	MaxFetches = 32

	maxWithdrawn = 4096 // requests
)

// A Fetcher asks other relays for the mail of clients that are connected here, and decides which
// entries are accepted. It implements locate.Fetcher.
type Fetcher struct {
	cfg     *Config
	clients map[crypto.PublicKey]*fetches

	// withdrawn has the credit of the latest requests that were forgotten. Their holders are not told, and may still use it.
	withdrawn *ttlcache.Cache[fetchKey, int]

	warnings rate.Sometimes
}

type fetchKey struct{ client, holder crypto.PublicKey }

// fetches holds the requests for the mail of one client.
type fetches struct {
	attachment *locate.Attachment // nil if the mail is claimed
	byHolder   map[crypto.PublicKey]*fetch
}

type fetch struct {
	credit int       // entries that may still come
	sent   bool      // false if the holder could not be reached, or the link broke
	active time.Time // when the request was sent or an entry came
}

// NewFetcher returns a Fetcher without requests.
func NewFetcher(cfg *Config) *Fetcher {
	return &Fetcher{
		cfg: cfg, clients: make(map[crypto.PublicKey]*fetches), withdrawn: ttlcache.New[fetchKey, int](maxWithdrawn),
		warnings: rate.Sometimes{Interval: time.Hour},
	}
}

// Holders returns the relays that have been asked for the mail of a client.
func (fr *Fetcher) Holders(client crypto.PublicKey) []crypto.PublicKey {
	if c := fr.clients[client]; c != nil {
		return slices.Collect(maps.Keys(c.byHolder))
	}
	return nil
}

// Fetch asks a holder for the mail of a client.
func (fr *Fetcher) Fetch(a *locate.Attachment, holder crypto.PublicKey, now time.Time) {
	fr.ask(a.Client, a, holder, now)
}

// Claim asks a holder for the mail of a client that has no attachment.
func (fr *Fetcher) Claim(client, holder crypto.PublicKey, now time.Time) {
	fr.ask(client, nil, holder, now)
}

// ask sends FETCH, or CLAIM if a is nil.
func (fr *Fetcher) ask(client crypto.PublicKey, a *locate.Attachment, holder crypto.PublicKey, now time.Time) {
	if a != nil && !a.NotAfter.After(now) || holder == fr.cfg.Self || fr.cfg.Inbox == nil {
		return
	}
	c := fr.clients[client]
	if c == nil {
		c = &fetches{byHolder: make(map[crypto.PublicKey]*fetch)}
		fr.clients[client] = c
	}
	c.attachment = a
	isFirst := c.byHolder[holder] == nil
	if isFirst && len(c.byHolder) >= MaxFetches {
		fr.withdraw(client, c.worstHolder())
	}
	f := frame.Brep{Type: frame.TypeFetch, Sender: fr.cfg.Self}
	if a != nil {
		f.Payload = (&linkframe.Fetch{Attachment: a.Signed, Max: FetchBatch}).Append(nil)
	} else {
		f.Type = frame.TypeClaim
		f.Payload = (&linkframe.Claim{Client: client, First: isFirst}).Append(nil)
	}
	sent := fr.cfg.Network.Send(holder, f, now)
	c.byHolder[holder] = &fetch{credit: FetchBatch, sent: sent, active: now}
	if !sent && fr.cfg.Network.Excludes(holder) {
		fr.warnings.Do(func() {
			fr.cfg.Log.Warn("mesh: mail for a client waits at a relay that is not admitted; both relays must admit each other",
				"relay", holder.String())
		})
	}
}

// worstHolder returns the holder to evict: preferably one that could not be asked, and otherwise
// the one that has been silent longest.
func (c *fetches) worstHolder() (holder crypto.PublicKey) {
	var worst *fetch
	for key, f := range c.byHolder {
		if worst == nil || worst.sent && !f.sent || worst.sent == f.sent && f.active.Before(worst.active) {
			holder, worst = key, f
		}
	}
	return holder
}

// Renew repeats a client's requests with its new attachment.
func (fr *Fetcher) Renew(a *locate.Attachment, now time.Time) {
	for _, holder := range fr.Holders(a.Client) {
		fr.Fetch(a, holder, now)
	}
}

// Cancel forgets the requests for a client.
func (fr *Fetcher) Cancel(client crypto.PublicKey) {
	for _, holder := range fr.Holders(client) {
		fr.withdraw(client, holder)
	}
	delete(fr.clients, client)
}

func (fr *Fetcher) withdraw(client, holder crypto.PublicKey) {
	const credit = 2 * FetchBatch // a request is repeated while entries of the previous one are on their way
	delete(fr.clients[client].byHolder, holder)
	fr.withdrawn.Put(fetchKey{client, holder}, credit, time.Time{})
}

// excuse uses the credit of a withdrawn request for one entry, and reports whether there was any.
func (fr *Fetcher) excuse(client, holder crypto.PublicKey, now time.Time) bool {
	key := fetchKey{client, holder}
	credit, _ := fr.withdrawn.Get(key, now)
	if credit > 0 {
		fr.withdrawn.Put(key, credit-1, time.Time{})
	}
	return credit > 0
}

// accept uses the credit for one entry, and reports whether there was any. It asks for more
// entries when the credit runs low.
func (fr *Fetcher) accept(client, holder crypto.PublicKey, now time.Time) bool {
	c := fr.clients[client]
	if c == nil || c.byHolder[holder] == nil || c.byHolder[holder].credit <= 0 {
		return false
	}
	f := c.byHolder[holder]
	f.credit--
	f.active = now
	if f.credit <= FetchBatch/4 {
		fr.ask(client, c.attachment, holder, now)
	}
	return true
}

// LinkUp repeats the requests to a relay, since the end of an earlier link has ended them.
func (fr *Fetcher) LinkUp(l *peering.Link, now time.Time) {
	for client, c := range fr.clients {
		if c.byHolder[l.Key] != nil {
			fr.ask(client, c.attachment, l.Key, now)
		}
	}
}

// Lost marks the requests to a relay as not sent.
func (fr *Fetcher) Lost(holder crypto.PublicKey) {
	for _, c := range fr.clients {
		if f := c.byHolder[holder]; f != nil {
			f.sent = false
		}
	}
}

// retry repeats the requests that were not sent. Their mail will not be announced again soon.
func (fr *Fetcher) retry(now time.Time) {
	for client, c := range fr.clients {
		for holder, f := range c.byHolder {
			if !f.sent {
				fr.ask(client, c.attachment, holder, now)
			}
		}
	}
}
