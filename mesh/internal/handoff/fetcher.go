package handoff

import (
	"maps"
	"slices"
	"time"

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

// A Fetcher asks other relays for the mail of clients that are attached here, and decides which
// entries are accepted. It implements locate.Fetcher.
type Fetcher struct {
	cfg     *Config
	clients map[crypto.PublicKey]*fetches

	// withdrawn has the credit of the latest requests that were forgotten. Their holders are not told, and may still use it.
	withdrawn *ttlcache.Cache[fetchKey, int]
}

type fetchKey struct{ client, holder crypto.PublicKey }

// fetches holds the requests for the mail of one client.
type fetches struct {
	attachment *locate.Attachment
	byHolder   map[crypto.PublicKey]*fetch
}

type fetch struct {
	credit int       // entries that may still come
	sent   bool      // false if the holder could not be reached, or the link broke
	active time.Time // when the request was sent or an entry came
}

// NewFetcher returns a Fetcher without requests.
func NewFetcher(cfg *Config) *Fetcher {
	return &Fetcher{cfg, make(map[crypto.PublicKey]*fetches), ttlcache.New[fetchKey, int](maxWithdrawn)}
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
	if !a.NotAfter.After(now) || holder == fr.cfg.Self || fr.cfg.Inbox == nil {
		return
	}
	c := fr.clients[a.Client]
	if c == nil {
		c = &fetches{byHolder: make(map[crypto.PublicKey]*fetch)}
		fr.clients[a.Client] = c
	}
	c.attachment = a
	if c.byHolder[holder] == nil && len(c.byHolder) >= MaxFetches {
		fr.withdraw(a.Client, c.worstHolder())
	}
	request := linkframe.Fetch{Attachment: a.Signed, Max: FetchBatch}
	sent := fr.cfg.Network.Send(holder, frame.Brep{Type: frame.TypeFetch, Sender: fr.cfg.Self, Payload: request.Append(nil)}, now)
	c.byHolder[holder] = &fetch{credit: FetchBatch, sent: sent, active: now}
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
		fr.Fetch(c.attachment, holder, now)
	}
	return true
}

// LinkUp repeats the requests to a relay, since the end of an earlier link has ended them.
func (fr *Fetcher) LinkUp(l *peering.Link, now time.Time) {
	for _, c := range fr.clients {
		if c.byHolder[l.Key] != nil {
			fr.Fetch(c.attachment, l.Key, now)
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
	for _, c := range fr.clients {
		for holder, f := range c.byHolder {
			if !f.sent {
				fr.Fetch(c.attachment, holder, now)
			}
		}
	}
}
