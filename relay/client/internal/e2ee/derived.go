package e2ee

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A period is the time for which one derived card is current. Period n begins n half lives after
// 1970, shifted by identity so that not all cards are renewed at once.
type period struct {
	identity *crypto.Identity
	number   int64
}

const periodMillis = int64(cardRenew / time.Millisecond)

func periodAt(id *crypto.Identity, now time.Time) period {
	return period{id, max(0, (now.UnixMilli()-period{id, 0}.start().UnixMilli())/periodMillis)}
}

func (p period) start() time.Time {
	key := p.identity.Public()
	shift := int64(binary.BigEndian.Uint64(key[:]) % uint64(periodMillis))
	return time.UnixMilli(p.number*periodMillis + shift)
}

// neighbors returns the numbers of the periods to whose cards a message that is sent in this one may be sealed.
func (p period) neighbors() []int64 {
	return []int64{p.number, p.number - 1, p.number - 2, p.number + 1}
}

func (p period) keys() (*crypto.CardKeys, error) { return p.identity.CardKeys(uint64(p.number)) }

// card returns the period's card. Its serial is its start, or the given one if that is higher.
func (p period) card(serial uint64) (ownCard, error) {
	return derivedCard(p.identity, p.start(), serial)
}

// derivedCard returns a card with derived keys. One that starts after the beginning of a period has the keys of the next
// period, so that they are among the neighbors for as long as it is in use.
func derivedCard(id *crypto.Identity, from time.Time, serial uint64) (ownCard, error) {
	p := periodAt(id, from)
	if from.After(p.start()) {
		p.number++
	}
	keys, err := p.keys()
	if err != nil {
		return ownCard{}, err
	}
	card, err := crypto.NewCard(id, max(serial, uint64(from.UnixMilli())), from, from.Add(cardLife), keys)
	if err != nil {
		return ownCard{}, err
	}
	return newOwnCard(card, keys)
}

// derive sets the derived cards for a time: the current one, and the two before it, to which
// messages may still be sealed.
func (r *Keyring) derive(now time.Time) error {
	current := periodAt(r.identity, now)
	if n := len(r.derived); n > 0 && r.derived[n-1].card.NotBefore().Equal(current.start()) {
		return nil
	}
	var cards []ownCard
	for number := max(0, current.number-2); number <= current.number; number++ {
		own, err := period{r.identity, number}.card(0)
		if err != nil {
			return err
		}
		cards = append(cards, own)
	}
	r.update(func() { r.derived, r.reissued = cards, nil })
	return nil
}

// isDerived reports whether a card of our identity has derived keys. It ignores the signature, which some
// platforms randomize.
func (r *Keyring) isDerived(card *crypto.Card) bool {
	const signed = crypto.CardSize - ed25519.SignatureSize
	own, err := derivedCard(r.identity, card.NotBefore(), card.Serial())
	return err == nil && bytes.Equal(own.card.Bytes()[:signed], card.Bytes()[:signed])
}

// Renewal returns the derived card that should replace the one at the relay, which may be nil. It returns nil if
// theirs has not expired, unless it is a derived card of an earlier period.
func (r *Keyring) Renewal(theirs *crypto.Card) (*crypto.Card, error) {
	now := r.now()
	current := periodAt(r.identity, now)
	var serial uint64
	if theirs != nil && theirs.Identity() == r.identity.Public() {
		isOutdated := theirs.NotBefore().Before(current.start()) && r.isDerived(theirs)
		if !isOutdated && !now.After(theirs.NotAfter()) {
			return nil, nil
		}
		serial = theirs.Serial() + 1
	}
	own, err := current.card(serial)
	return own.card, err
}

// Replacement returns a derived card to replace the one at the relay, or nil if this client can open what is sealed to that.
func (r *Keyring) Replacement(theirs *crypto.Card) (*crypto.Card, error) {
	r.mu.Lock()
	isStored := slices.ContainsFunc(r.random, func(own ownCard) bool { return own.card.KeyID() == theirs.KeyID() })
	r.mu.Unlock()
	if isStored || theirs.Identity() != r.identity.Public() || r.isDerived(theirs) {
		return nil, nil
	}
	own, err := r.successor(theirs, theirs.Serial()+1)
	return own.card, err
}

// reissue is Supersede for derived cards. It adopts theirs if that has derived keys, and otherwise
// issues a derived card with a higher serial.
func (r *Keyring) reissue(theirs *crypto.Card) error {
	now := r.now()
	own, err := derivedCard(r.identity, theirs.NotBefore(), theirs.Serial())
	if err != nil || own.card.KeyID() != theirs.KeyID() || now.After(halfLife(theirs)) {
		own, err = r.successor(theirs, max(theirs.Serial()+1, uint64(now.UnixMilli())))
		if err != nil {
			return err
		}
		if r.issuing != Derived {
			r.logger.Warn("client: replacing a card whose keys are in a Store; " +
				"new mail has no forward secrecy until a Client with a Store logs in")
		}
	}
	r.update(func() { r.reissued = &own })
	return nil
}

// successor returns a derived card to replace another one. It starts late enough to last as long as that, because
// contacts would go back to the old card if the relay had none.
func (r *Keyring) successor(old *crypto.Card, serial uint64) (ownCard, error) {
	now := r.now()
	from := max(periodAt(r.identity, now).start().UnixMilli(), min(old.NotBefore().UnixMilli(), now.UnixMilli()))
	return derivedCard(r.identity, time.UnixMilli(from), serial)
}

// derivedAs yields the derived keys of a suite under an unknown key id, which may be that of a
// reissued card. It includes the next period's key, in case our clock is slow, and those of the time at which
// the message was sent, unless that is zero.
func (r *Keyring) derivedAs(suite crypto.Suite, id crypto.KeyID, sent time.Time) iter.Seq[*crypto.OpenKey] {
	return func(yield func(*crypto.OpenKey) bool) {
		numbers := periodAt(r.identity, r.now()).neighbors()
		if !sent.IsZero() {
			for _, number := range periodAt(r.identity, sent).neighbors() {
				if !slices.Contains(numbers, number) {
					numbers = append(numbers, number)
				}
			}
		}
		for _, number := range numbers {
			keys, err := period{r.identity, number}.keys()
			if err != nil {
				return
			}
			key, err := r.openKeyOf(keys.Secret(), suite, id)
			if err != nil || !yield(key) {
				return
			}
		}
	}
}

// openKeyOf returns the key of a suite from a card's secret.
func (r *Keyring) openKeyOf(secret [64]byte, suite crypto.Suite, id crypto.KeyID) (*crypto.OpenKey, error) {
	private := secret[:32]
	if suite == crypto.SuiteXWing {
		private = secret[32:]
	}
	return crypto.NewOpenKey(r.identity.Public(), suite, id, private)
}

// halfLife returns the time at which a card is due for renewal.
func halfLife(card *crypto.Card) time.Time {
	return card.NotBefore().Add(card.NotAfter().Sub(card.NotBefore()) / 2)
}
