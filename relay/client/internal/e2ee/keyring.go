package e2ee

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

const (
	// cardLife is how long our cards are valid. They are renewed after cardRenew, so an identity
	// that has been away for less than that still has a valid card.
	cardLife  = crypto.MaxCardLife
	cardRenew = cardLife / 2

	// clockSkew is how far clocks may differ without harm to cards.
	clockSkew = 24 * time.Hour

	// KeyRetention is how long a key is kept after it has gone out of use, for messages that are
	// still being retried or wait in an inbox.
	KeyRetention = 14*24*time.Hour + clockSkew

	// BacklogTime is how long a relay is given, after it has accepted a card, to begin delivering the letters that
	// have waited. These letters show which keys are still needed.
	BacklogTime = time.Second

	// maxCards bounds the cards that are issued because another client has published a newer one.
	maxCards = 1024
)

// ErrSuperseded means that our card cannot replace the one at the relay.
var ErrSuperseded = errors.New("client: the relay has a newer card of this identity, which could not be replaced")

// An ownCard is one of our cards, with the keys that open what is sealed to it.
type ownCard struct {
	card *crypto.Card
	keys *crypto.CardKeys
	open []*crypto.OpenKey
}

func newOwnCard(card *crypto.Card, keys *crypto.CardKeys) (ownCard, error) {
	open, err := keys.OpenKeys(card)
	return ownCard{card, keys, open}, err
}

// isMarker reports whether the card only records a time (see markReturn). Such a card is never valid, and is not published.
func (o ownCard) isMarker() bool { return o.card.NotAfter().Equal(o.card.NotBefore()) }

// isObsolete reports whether no message sealed to the card can arrive any more. later are the cards that were issued after it.
//
// KeyRetention must have passed since the card expired. If there are later cards, it must also have passed since one
// was issued around or after that expiry. After a long absence, such a card is issued when the client returns, and
// the relay has kept the messages until then.
func (o ownCard) isObsolete(now time.Time, later []ownCard) bool {
	hasPassed := func(t time.Time) bool { return now.After(t.Add(KeyRetention)) }
	isSettled := func(successor ownCard) bool {
		start := successor.card.NotBefore()
		return !start.Before(o.card.NotAfter().Add(-2*clockSkew)) && hasPassed(start)
	}
	return hasPassed(o.card.NotAfter()) && (len(later) == 0 || slices.ContainsFunc(later, isSettled))
}

// Issuing says which cards a Keyring with a store issues. It opens what is sealed to stored cards in any case.
type Issuing uint8

const (
	Random         Issuing = iota
	RandomOnDemand         // only in Issue and Supersede, for a client that does not publish them by itself
	Derived                // Cards are derived, as they are without a store.
)

// A Keyring issues and renews the identity's cards, and opens what is sealed to them.
//
// With a store, card keys are random and are eventually erased, which gives forward secrecy.
// Without one, random keys would be lost with the process, and so would the messages in the
// inbox. The keys are then derived from the identity and the time, so that every client with the
// identity has the same ones.
type Keyring struct {
	identity    *crypto.Identity
	identityKey *crypto.OpenKey // identityKey opens letters from senders who know no card.
	issuing     Issuing
	logger      *slog.Logger
	now         func() time.Time
	wake        chan struct{} // tells Run that a card was published

	// changing is held while cards are changed, which includes I/O on the store. It is taken
	// before mu. Its holder may read random and derived without mu.
	changing chan struct{}
	stored   *store.Cards // nil without a store
	reloaded time.Time

	mu        sync.Mutex
	random    []ownCard // ordered by serial
	derived   []ownCard // ordered by serial
	reissued  *ownCard  // a derived card with a higher serial (see reissue), or nil
	open      []*crypto.OpenKey
	renewed   chans.Event  // renewed fires when the current card changes.
	published *crypto.Card // the latest card that the relay has accepted, or nil

	former map[crypto.KeyID][]*crypto.OpenKey // see AddFormer

	// neededAt records, for each key in random and former, when a letter last arrived for it after waiting at the relay for a
	// day or more. The application may not have handled that letter yet.
	neededAt map[crypto.KeyID]time.Time
}

// NewKeyring returns a Keyring with the stored cards, and issues one if necessary. stored may
// be nil.
func NewKeyring(
	ctx context.Context, id *crypto.Identity, stored *store.Cards, issuing Issuing, logger *slog.Logger, now func() time.Time,
) (*Keyring, error) {
	identityKey, err := id.OpenKey()
	if err != nil {
		return nil, err
	}
	r := &Keyring{
		identity: id, identityKey: identityKey, stored: stored, issuing: issuing, logger: logger, now: now,
		wake: make(chan struct{}, 1), changing: make(chan struct{}, 1),
		open: []*crypto.OpenKey{identityKey}, neededAt: make(map[crypto.KeyID]time.Time),
		former: make(map[crypto.KeyID][]*crypto.OpenKey),
	}
	if err := r.load(ctx); err != nil {
		return nil, err
	}
	if err := errors.Join(r.maintain(ctx), r.markReturn(ctx)); err != nil {
		r.logFailure(err)
	}
	return r, nil
}

// markReturn keeps the last stored key of a device that has become shared from being erased at once after a long absence,
// when messages may still wait for it. It stores a marker as the key's successor, from which isObsolete then counts.
func (r *Keyring) markReturn(ctx context.Context) error {
	defer r.lock()()
	n := len(r.random)
	if r.issuing != Derived || n == 0 || r.random[n-1].isMarker() || !r.random[n-1].isObsolete(r.now(), nil) {
		return nil
	}
	return r.issue(ctx, 0, 0)
}

// Current returns the card that contacts should use, or nil if none could be issued. The channel
// is closed when there is another one.
func (r *Keyring) Current() (*crypto.Card, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest(), r.renewed.Next()
}

// Issue makes sure that the current card is fit to be published. Only RandomOnDemand needs that.
func (r *Keyring) Issue(ctx context.Context) error {
	if r.stored == nil || r.issuing != RandomOnDemand {
		return nil
	}
	defer r.lock()()
	if err := r.load(ctx); err != nil || r.isFresh(r.now()) {
		return err
	}
	return r.renew(ctx, 0)
}

func (r *Keyring) usesRandom() bool { return r.stored != nil && r.issuing != Derived }

// Published records that the relay has accepted a card, which allows old keys to be erased.
func (r *Keyring) Published(card *crypto.Card) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.published = card
	chans.Signal(r.wake)
}

// Supersede makes sure that the current card is either theirs, which the relay holds, or a newer
// one. Since theirs is signed by our identity, a lying relay can cause at most one new card.
func (r *Keyring) Supersede(ctx context.Context, theirs *crypto.Card) error {
	defer r.lock()()
	if err := r.load(ctx); err != nil {
		return err
	}
	switch ours, _ := r.Current(); {
	case ours != nil && (ours.KeyID() == theirs.KeyID() || ours.Serial() > theirs.Serial()):
		return nil
	case !r.usesRandom():
		return r.reissue(theirs)
	case len(r.random) >= maxCards:
		return ErrSuperseded
	}
	return r.renew(ctx, theirs.Serial())
}

// Run renews cards and erases old keys until ctx is done.
func (r *Keyring) Run(ctx context.Context) {
	t := time.NewTicker(time.Hour) // a longer timer would be late after the machine has slept
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-r.wake:
			if !retry.Sleep(ctx, BacklogTime) {
				return
			}
		case <-ctx.Done():
			return
		}
		r.Tend(ctx)
	}
}

// Tend does at once what Run does from time to time. The letters that have waited at the relay must have arrived.
func (r *Keyring) Tend(ctx context.Context) {
	if err := r.maintain(ctx); err != nil && ctx.Err() == nil {
		r.logFailure(err)
	}
}

func (r *Keyring) logFailure(err error) {
	r.logger.Warn("client: the card of this identity was not renewed", "err", err)
}

// lock takes r.changing.
func (r *Keyring) lock() (unlock func()) {
	r.changing <- struct{}{}
	return func() { <-r.changing }
}

// load adds the stored cards that are not known yet.
func (r *Keyring) load(ctx context.Context) error {
	if r.stored == nil {
		return nil
	}
	return r.stored.LoadNew(ctx, func(card *crypto.Card, keys *crypto.CardKeys) error {
		own, err := newOwnCard(card, keys)
		if err == nil {
			r.add(own)
		}
		return err
	})
}

// reload looks for cards that another process has added to the store, at most once a second, and
// reports whether there were any.
func (r *Keyring) reload() bool {
	defer r.lock()()
	if r.stored == nil || time.Since(r.reloaded) < time.Second {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), store.Timeout)
	defer cancel()
	before := len(r.random)
	if err := r.load(ctx); err != nil {
		r.stored.Report(err)
	}
	r.reloaded = time.Now()
	return len(r.random) > before
}

// maintain renews the card when it is due, and erases obsolete keys.
//
// A clock that is wrong just once must not destroy keys that contacts still use. So keys are
// erased only after the relay has accepted the newest card, which it refuses if that card starts
// in the future.
func (r *Keyring) maintain(ctx context.Context) error {
	defer r.lock()()
	now := r.now()
	if err := r.derive(now); err != nil || r.stored == nil {
		return err
	}
	if r.issuing == Random && !r.isFresh(now) {
		if err := r.renew(ctx, 0); err != nil {
			return err
		}
	}
	if !r.isPublished() {
		return nil
	}
	cards := r.random // The slice is only ever replaced, never modified.
	for i, old := range cards {
		if !old.isObsolete(now, cards[i+1:]) || r.isNeeded(old.card.KeyID(), now) {
			continue
		}
		if err := r.stored.Delete(ctx, old.card.Serial()); err != nil {
			return err
		}
		r.update(func() {
			r.random = slices.DeleteFunc(slices.Clone(r.random), func(o ownCard) bool { return o.card == old.card })
			delete(r.neededAt, old.card.KeyID())
		})
	}
	return nil
}

// noteLetter postpones the erasure of a card's keys if they have just opened a letter that had waited at the relay. As long
// as the application leaves the letter at the relay, it arrives again after each login, and postpones the erasure again.
func (r *Keyring) noteLetter(id crypto.KeyID, sent time.Time) {
	if sent.IsZero() || time.Since(sent) < clockSkew {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, own := range r.random {
		if own.card.KeyID() == id || own.card.LetterKeyID() == id {
			r.neededAt[own.card.KeyID()] = r.now()
		}
	}
	if r.former[id] != nil {
		r.neededAt[id] = r.now()
	}
}

func (r *Keyring) isNeeded(id crypto.KeyID, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Sub(r.neededAt[id]) < KeyRetention
}

// isFresh reports whether the newest stored card is valid and not yet due for renewal.
func (r *Keyring) isFresh(now time.Time) bool {
	n := len(r.random)
	if n == 0 || r.random[n-1].isMarker() {
		return false
	}
	from := r.random[n-1].card.NotBefore()
	return !now.Before(from) && now.Before(from.Add(cardRenew))
}

// isPublished reports whether the relay has accepted the newest card.
func (r *Keyring) isPublished() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.published != nil && r.published == r.newest()
}

func (r *Keyring) renew(ctx context.Context, above uint64) error {
	return r.issue(ctx, above, cardLife)
}

// issue stores a new card with random keys and a serial greater than above. Serials are
// based on the time, so that they increase even if the store is lost.
func (r *Keyring) issue(ctx context.Context, above uint64, life time.Duration) error {
	now := r.now()
	serial := max(uint64(now.UnixMilli()), above+1)
	if n := len(r.random); n > 0 { // the clock may have been set back
		serial = max(serial, r.random[n-1].card.Serial()+1)
	}
	keys, err := crypto.GenerateCardKeys()
	if err != nil {
		return err
	}
	from := now.Add(-clockSkew) // Our clock may be ahead of the relay's or a contact's.
	card, err := crypto.NewCard(r.identity, r.stored.UnusedSerial(serial), from, from.Add(life), keys)
	if err != nil {
		return err
	}
	own, err := newOwnCard(card, keys)
	if err != nil {
		return err
	}
	err = r.stored.Put(ctx, card, keys)
	if errors.Is(err, store.ErrCardExists) {
		return r.load(ctx) // The stored card is as new as ours.
	} else if err != nil {
		return err
	}
	r.add(own)
	return nil
}

func (r *Keyring) add(own ownCard) {
	r.update(func() {
		r.random = append(slices.Clone(r.random), own)
		slices.SortFunc(r.random, func(a, b ownCard) int { return cmp.Compare(a.card.Serial(), b.card.Serial()) })
	})
}

// update calls change with mu held, then rebuilds the list of keys and announces a new card.
func (r *Keyring) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.newest()
	change()
	open := []*crypto.OpenKey{r.identityKey}
	for _, cards := range [][]ownCard{r.random, r.derived} {
		for _, own := range slices.Backward(cards) {
			open = append(open, own.open...)
		}
	}
	if r.reissued != nil {
		open = append(open, r.reissued.open...)
	}
	for _, keys := range r.former {
		open = append(open, keys...)
	}
	r.open = open
	if r.newest() != before {
		r.renewed.Fire()
	}
}

// newest returns the current card, or nil. The caller holds mu.
func (r *Keyring) newest() *crypto.Card {
	if r.reissued != nil {
		return r.reissued.card
	}
	cards := r.derived
	if r.usesRandom() && (r.issuing == Random || len(r.random) > 0) {
		cards = r.random
	}
	if len(cards) == 0 {
		return nil
	}
	return cards[len(cards)-1].card
}

// openKeys returns all keys to which a message may be sealed. The slice is never modified.
func (r *Keyring) openKeys() []*crypto.OpenKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open
}
