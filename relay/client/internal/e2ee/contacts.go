package e2ee

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Reasons for refusing to send to a contact. Package client documents and exports them.
var (
	ErrCardForged     = errors.New("the signature is invalid")
	ErrCardSwapped    = errors.New("it belongs to another identity")
	ErrCardTime       = errors.New("it has expired or is not valid yet; check the system clock")
	ErrCardRolledBack = errors.New("it is older than a card seen before")
	ErrCardWithheld   = errors.New("the relay has no card for this contact, who is known to have one")
	ErrCardUnused     = errors.New("the contact has a card, so its X25519 key would be a downgrade; remove that key")
)

// ErrCardExpired is the ErrCardWithheld that a contact's absence explains.
var ErrCardExpired error = expiredError{}

type expiredError struct{}

func (expiredError) Unwrap() error { return ErrCardWithheld }

func (expiredError) Error() string {
	return "the contact has probably been away for over 44 days, and its card has expired; send again when it has been online, " +
		"or call Client.Forget to send without forward secrecy and post-quantum protection"
}

// IsCardError reports whether err is one of the ErrCard errors.
func IsCardError(err error) bool {
	switch err {
	case ErrCardForged, ErrCardSwapped, ErrCardTime, ErrCardRolledBack, ErrCardWithheld, ErrCardExpired, ErrCardUnused:
		return true
	}
	return false
}

// ErrNoCard is returned by a Directory that has no card for a contact, or supports none.
var ErrNoCard = errors.New("client: the relay has no card")

// ErrLegacyRecipient is the form of ErrNoCard that is returned for a contact that uses only handshake v1.
var ErrLegacyRecipient = fmt.Errorf("%w for the recipient, and reports that it uses MERK-BREP, "+
	"which cannot read sealed messages; "+
	"give its X25519 key in Config.Contacts, or send with the option Signed, which does not encrypt", ErrNoCard)

const (
	// missCacheTime is how long it is cached that a contact has no card, since it may publish one
	// at any moment. The duration of the lookup is added, up to maxMissCacheTime, so that a burst
	// of messages is not spent on slow lookups.
	missCacheTime    = time.Second
	maxMissCacheTime = 10 * time.Second

	// cardCacheTime is how long a card is used before the directory is asked again. A contact that replaces its device
	// publishes a new card at any time, and may be unable to open what is sealed to the old card.
	cardCacheTime = 10 * time.Minute

	// maxContacts is how many contacts are cached in memory.
	maxContacts = 4096
)

// A Directory is an untrusted source of cards.
type Directory interface {
	// GetCard returns a contact's encoded card, or an error that matches ErrNoCard. It waits for a connection.
	GetCard(context.Context, crypto.PublicKey) ([]byte, error)

	// Online reports whether there is a connection.
	Online() bool

	// UntilStalled returns a context that ends when an answer is no longer to be expected.
	UntilStalled(context.Context) (context.Context, context.CancelFunc)
}

// Contacts verifies, caches and stores the cards of contacts.
type Contacts struct {
	stored    *store.Contacts
	directory Directory
	now       func() time.Time
	outdated  func(crypto.PublicKey, error)

	mu    sync.Mutex // not held while waiting for a contact's lock
	cache map[crypto.PublicKey]*contact
}

type contact struct {
	users int         // callers that hold or wait for lock; guarded by Contacts.mu
	heard atomic.Bool // a letter from the contact has arrived since cardFor last looked

	checkKey func() error // checks the contact's public key, and caches the result

	lock chan struct{} // guards the rest, and is held during lookups
	store.Contact
	loaded  bool
	checked time.Time     // when the directory was last asked
	took    time.Duration // took is how long the latest lookup took.
}

// NewContacts returns the contacts in a store. outdated is called when the directory has
// no card, or an older one, for a contact whose known card is still valid, and therefore stays in use.
func NewContacts(stored *store.Contacts, d Directory, now func() time.Time, outdated func(crypto.PublicKey, error)) *Contacts {
	return &Contacts{stored: stored, directory: d, now: now, outdated: outdated, cache: make(map[crypto.PublicKey]*contact)}
}

// Require records that a contact has a card with at least the given serial.
func (cs *Contacts) Require(ctx context.Context, who crypto.PublicKey, serial uint64) error {
	c, err := cs.acquire(ctx, who)
	if err != nil {
		return err
	}
	defer cs.release(c)
	if serial <= c.MinSerial {
		return nil
	}
	c.checked = time.Time{}
	return cs.save(ctx, who, c, store.Contact{MinSerial: serial, Card: c.Card})
}

// Forget discards what is known about a contact.
func (cs *Contacts) Forget(ctx context.Context, who crypto.PublicKey) error {
	c, err := cs.acquire(ctx, who)
	if err != nil {
		return err
	}
	defer cs.release(c)
	if err := cs.stored.Delete(ctx, who); err != nil {
		return err
	}
	c.Contact, c.checked = store.Contact{}, time.Time{}
	return nil
}

// Expire makes the next message to a contact look up its card again.
func (cs *Contacts) Expire(ctx context.Context, who crypto.PublicKey) {
	if c, err := cs.acquire(ctx, who); err == nil {
		c.checked = time.Time{}
		cs.release(c)
	}
}

// HeardFrom records that a letter from a contact has arrived. If the contact has no known card, the next message to
// it looks for a card again, since a client publishes its card when it comes online. Unlike Expire, HeardFrom does
// not wait for a lookup, so the goroutine that reads the connection may call it.
func (cs *Contacts) HeardFrom(who crypto.PublicKey) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.cache[who]; c != nil {
		c.heard.Store(true)
	}
}

// CheckKey is like who.Check, but caches the result for recent contacts.
func (cs *Contacts) CheckKey(who crypto.PublicKey) error {
	c := cs.pin(who)
	defer cs.unpin(c)
	return c.checkKey()
}

// Refresh records the card of a contact that could not open a letter, if it is acceptable, and returns the card to
// seal to, or nil. Strangers' cards are ignored, so that they cannot fill the store.
func (cs *Contacts) Refresh(ctx context.Context, who crypto.PublicKey, card *crypto.Card) *crypto.Card {
	c, err := cs.acquire(ctx, who)
	if err != nil {
		return nil
	}
	defer cs.release(c)
	if !c.needsCard() {
		return nil
	}
	now := cs.now()
	if cs.accept(ctx, who, c, card, now) != nil {
		c.checked = time.Time{} // the directory may have a better one
	}
	if !c.hasUsableCard(now) {
		return nil
	}
	return c.Card
}

// checkNoCard returns ErrCardUnused if a contact is known to have a card.
func (cs *Contacts) checkNoCard(ctx context.Context, who crypto.PublicKey) error {
	c, err := cs.acquire(ctx, who)
	if err != nil {
		return err
	}
	defer cs.release(c)
	if c.needsCard() {
		return ErrCardUnused
	}
	return nil
}

// HasNoCard reports whether a message to a contact would be sealed without a card.
func (cs *Contacts) HasNoCard(ctx context.Context, who crypto.PublicKey) (bool, error) {
	err := cs.checkNoCard(ctx, who)
	if err == ErrCardUnused {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	card, err := cs.cardFor(ctx, who)
	return card == nil && err == nil, err
}

// cardFor returns the card to seal to (spec native.md, "Choice"), or nil if the contact has never
// had one.
//
// Only the directory's answer shows that there is no card, so without a usable card, cardFor waits for the answer
// however long it takes. A usable card stays in use while offline, or if its lookup stalls.
func (cs *Contacts) cardFor(ctx context.Context, who crypto.PublicKey) (*crypto.Card, error) {
	c, err := cs.acquire(ctx, who)
	if err != nil {
		return nil, err
	}
	defer cs.release(c)
	now := cs.now()
	required, usable := c.needsCard(), c.hasUsableCard(now)
	if heard := c.heard.Swap(false); heard && !required {
		c.checked = time.Time{}
	}
	if !required && c.isRecent(now) {
		return nil, nil
	}
	lookup := ctx
	if usable {
		if c.isRecent(now) || !cs.directory.Online() {
			return c.Card, nil
		}
		var cancel context.CancelFunc
		lookup, cancel = cs.directory.UntilStalled(ctx)
		defer cancel()
	}
	asked, wasOnline := now, cs.directory.Online()
	err = cs.fetch(lookup, who, c)
	now = cs.now()
	if !wasOnline { // the wait for a connection does not show that lookups are slow
		asked = now
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, ErrNoCard) && required:
		if c.mayHaveExpired(now) {
			return nil, ErrCardExpired
		}
		if !usable {
			return nil, ErrCardWithheld
		}
		cs.reportOutdated(ctx, who, ErrCardWithheld)
	case err == ErrCardRolledBack && usable: // This happens after a restore of the relay, for example.
		cs.reportOutdated(ctx, who, err)
	case required && !usable, err == ErrLegacyRecipient:
		return nil, err
	case errors.Is(err, ErrNoCard), lookup.Err() != nil, usable && !IsCardError(err):
		// Fall back on what is known.
	default:
		return nil, err
	}
	c.checked = now
	c.took = now.Sub(asked)
	return c.Card, nil
}

type quietKey struct{}

// Quietly returns a context under which it is not reported that the directory lacks a contact's known card. That is
// normal for the members of a group that has moved.
func Quietly(ctx context.Context) context.Context { return context.WithValue(ctx, quietKey{}, true) }

func (cs *Contacts) reportOutdated(ctx context.Context, who crypto.PublicKey, why error) {
	if ctx.Value(quietKey{}) == nil {
		cs.outdated(who, why)
	}
}

// fetch gets a contact's card from the directory, and records it if it is acceptable.
func (cs *Contacts) fetch(ctx context.Context, who crypto.PublicKey, c *contact) error {
	encoded, err := cs.directory.GetCard(ctx, who)
	if err != nil {
		return err
	}
	card, err := crypto.ParseCard(encoded)
	if err != nil {
		return ErrCardForged
	}
	return cs.accept(ctx, who, c, card, cs.now())
}

// accept checks a card against what is known about a contact, and records it.
func (cs *Contacts) accept(ctx context.Context, who crypto.PublicKey, c *contact, card *crypto.Card, now time.Time) error {
	switch {
	case card.Identity() != who:
		return ErrCardSwapped
	case card.Serial() < c.MinSerial, c.Card != nil && card.Serial() == c.Card.Serial() && card.KeyID() != c.Card.KeyID():
		return ErrCardRolledBack
	case !isValid(card, now):
		return ErrCardTime
	}
	if c.Card == nil || card.KeyID() != c.Card.KeyID() {
		if err := cs.save(ctx, who, c, store.Contact{MinSerial: card.Serial(), Card: card}); err != nil {
			return err
		}
	}
	c.checked = now
	return nil
}

// save changes a contact only after the change is stored, so that a restart cannot undo it.
func (cs *Contacts) save(ctx context.Context, who crypto.PublicKey, c *contact, next store.Contact) error {
	if err := cs.stored.Put(ctx, who, next); err != nil {
		return err
	}
	c.Contact = next
	return nil
}

// acquire loads and locks a contact. The caller must release it.
func (cs *Contacts) acquire(ctx context.Context, who crypto.PublicKey) (*contact, error) {
	c := cs.pin(who)
	select {
	case c.lock <- struct{}{}:
	case <-ctx.Done():
		cs.unpin(c)
		return nil, ctx.Err()
	}
	if !c.loaded {
		known, err := cs.stored.Get(ctx, who)
		if err != nil {
			cs.release(c)
			return nil, err
		}
		c.Contact, c.loaded = known, true
	}
	return c, nil
}

func (cs *Contacts) release(c *contact) {
	<-c.lock
	cs.unpin(c)
}

// pin returns a contact's cache entry, and protects it from eviction until unpin is called.
func (cs *Contacts) pin(who crypto.PublicKey) *contact {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.cache[who]
	if c == nil {
		if len(cs.cache) >= maxContacts {
			cs.evictOne()
		}
		c = &contact{lock: make(chan struct{}, 1), checkKey: sync.OnceValue(who.Check)}
		cs.cache[who] = c
	}
	c.users++
	return c
}

func (cs *Contacts) unpin(c *contact) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.users--
}

// evictOne removes any unused contact from the cache. The caller holds mu.
func (cs *Contacts) evictOne() {
	for who, c := range cs.cache {
		if c.users == 0 {
			delete(cs.cache, who)
			return
		}
	}
}

// needsCard reports whether sending without a card would be a downgrade.
func (c *contact) needsCard() bool { return c.Card != nil || c.MinSerial > 0 }

func (c *contact) hasUsableCard(now time.Time) bool {
	return c.Card != nil && isValid(c.Card, now) && c.Card.Serial() >= c.MinSerial
}

// mayHaveExpired reports whether the newest card that is known of a contact can have run out. Of a card that was only
// announced, the serial tells when it was issued.
func (c *contact) mayHaveExpired(now time.Time) bool {
	if c.Card != nil && c.Card.Serial() >= c.MinSerial {
		return now.After(c.Card.NotAfter())
	}
	return c.MinSerial < uint64(now.Add(-cardRenew).UnixMilli())
}

// isRecent reports whether the latest lookup still applies.
func (c *contact) isRecent(now time.Time) bool {
	cacheTime := cardCacheTime
	if c.Card == nil {
		cacheTime = min(missCacheTime+c.took, maxMissCacheTime)
	}
	return !c.checked.IsZero() && now.Sub(c.checked).Abs() < cacheTime
}

// isValid allows for clock skew only at the start of a card's validity. After its end, the
// contact may have erased the keys.
func isValid(card *crypto.Card, now time.Time) bool {
	return !now.After(card.NotAfter()) && !now.Add(clockSkew).Before(card.NotBefore())
}
