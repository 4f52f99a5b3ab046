package crypto

import (
	"crypto/hmac"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

const (
	letterKeyLife    = time.Minute
	lettersPerKey    = 256
	maxKeysOfASender = 1024
)

// LetterKeys seals one sender's letters with a key for each card, which saves a key exchange for most letters (spec
// native.md, "Letter keys"). A key is kept in memory for a minute or 256 letters. Printing LetterKeys shows no secret.
// It is safe for concurrent use.
type LetterKeys struct {
	from        *Identity
	now         func() time.Time
	tokenSecret hidden[[]byte]

	mu   sync.Mutex
	keys map[keyName]*keptLetterKey // nil after Close
}

type keptLetterKey struct {
	get     func() *letterKey // runs the exchange once, without holding up the letters to other cards
	created time.Time         // created is read from the wall clock, which keeps running while the machine sleeps.
	letters int
	timer   *time.Timer
}

// NewLetterKeys returns the keys of a sender, which the caller must close. now is the clock, usually time.Now.
func NewLetterKeys(from *Identity, now func() time.Time) *LetterKeys {
	return &LetterKeys{
		from: from, now: now, tokenSecret: hide(derive(from.key().Seed(), label.ReceiptToken, nil, 32)),
		keys: make(map[keyName]*keptLetterKey),
	}
}

// Seal is like [Seal] with the card's key of [SuiteXWing], but adds the letter's [ReceiptToken]. In FIPS 140 mode,
// it is the same as Seal.
func (l *LetterKeys) Seal(to *Card, id [16]byte, c Content) (payload []byte, sig [64]byte, err error) {
	if to.xwing.peer == nil {
		return Seal(l.from, to.xwing, id, c)
	}
	return l.use(to)().seal(l.from, id, c, l.Token(to.identity, id))
}

// Token returns the token in the sender's letter to a recipient. It is the same every time.
func (l *LetterKeys) Token(to PublicKey, id [16]byte) ReceiptToken {
	mac := hmac.New(sha256.New, l.tokenSecret())
	mac.Write(to[:])
	mac.Write(id[:])
	return ReceiptToken(mac.Sum(nil))
}

// use counts a letter to a card, and returns a function that gives its key.
func (l *LetterKeys) use(to *Card) func() *letterKey {
	name, now := to.xwing.keyName, l.now().Round(0)
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := l.keys[name]; k != nil {
		if k.letters < lettersPerKey && now.Sub(k.created).Abs() < letterKeyLife {
			k.letters++
			return k.get
		}
		l.remove(name)
	}
	exchange := sync.OnceValue(func() *letterKey { return newLetterKey(l.from.public, to) })
	k := &keptLetterKey{get: exchange, created: now, letters: 1}
	if l.keys != nil && len(l.keys) < maxKeysOfASender {
		l.keys[name] = k
		k.timer = time.AfterFunc(letterKeyLife, func() { l.expire(name, k) })
	}
	return k.get
}

func (l *LetterKeys) expire(name keyName, k *keptLetterKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys[name] == k {
		l.remove(name)
	}
}

// remove is called with mu held.
func (l *LetterKeys) remove(name keyName) {
	l.keys[name].timer.Stop()
	delete(l.keys, name)
}

// Close drops all keys. Each later letter has a key of its own.
func (l *LetterKeys) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range l.keys {
		l.remove(name)
	}
	l.keys = nil
}
