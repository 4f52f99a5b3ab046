package admit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A Ban has the fields of relay.Ban.
type Ban struct {
	Address   msg.Address
	Source    netip.Prefix
	Alias     msg.Address
	X25519Key [32]byte
	Subject   string
	TokenID   string
	Since     time.Time
	Until     time.Time
}

// Active reports whether the ban has not expired.
func (b *Ban) Active(now time.Time) bool { return b.Until.IsZero() || now.Before(b.Until) }

// In the State, a ban has one of these keys, and a record with times in Unix milliseconds. An until of
// zero means never, and an empty name that there is no alias.
//
//	'a' | realm u8 | name
//	's' | prefix in CIDR notation
//	't' | token ID
//	'u' | subject
//
//	version 1 | since i64 | until i64 | X25519 key 32 | alias realm u8 | alias name
//
// A relay admits nobody while this bucket has a record that it does not understand, so a new kind of ban needs a new bucket.
const (
	BanBucket = "bans"

	banVersion    = 1
	banHeaderSize = 50
)

var errBanRecord = errors.New("the record of a ban is damaged, or from a later version")

// Key returns the key of the ban in the State.
func (b *Ban) Key() string {
	switch {
	case b.Source.IsValid():
		return "s" + b.Source.String()
	case b.TokenID != "":
		return "t" + b.TokenID
	case b.Subject != "":
		return "u" + b.Subject
	}
	return string([]byte{'a', byte(b.Address.Realm)}) + b.Address.Name
}

// Record returns the value of the ban in the State.
func (b *Ban) Record() []byte {
	var until int64
	if !b.Until.IsZero() {
		until = b.Until.UnixMilli()
	}
	record := binary.BigEndian.AppendUint64([]byte{banVersion}, uint64(b.Since.UnixMilli()))
	record = binary.BigEndian.AppendUint64(record, uint64(until))
	record = append(record, b.X25519Key[:]...)
	return append(append(record, byte(b.Alias.Realm)), b.Alias.Name...)
}

func decodeBan(key string, record []byte) (*Ban, error) {
	if len(key) < 2 || len(record) < banHeaderSize || record[0] != banVersion {
		return nil, errBanRecord
	}
	b := &Ban{
		Since:     time.UnixMilli(int64(binary.BigEndian.Uint64(record[1:]))).UTC(),
		Alias:     msg.Address{Realm: msg.Realm(record[49]), Name: string(record[banHeaderSize:])},
		X25519Key: [32]byte(record[17:]),
	}
	if until := int64(binary.BigEndian.Uint64(record[9:])); until != 0 {
		b.Until = time.UnixMilli(until).UTC()
	}
	switch key[0] {
	case 'a':
		b.Address = msg.Address{Realm: msg.Realm(key[1]), Name: key[2:]}
	case 's':
		source, _ := netip.ParsePrefix(key[1:])
		b.Source = source.Masked()
	case 't':
		b.TokenID = key[1:]
	case 'u':
		b.Subject = key[1:]
	}
	if b.Key() != key || key[0] == 'a' && b.Address.Name == "" {
		return nil, errBanRecord
	}
	return b, nil
}

// A target is one thing that a ban keeps out. Only one field is set.
type target struct {
	address msg.Address
	source  netip.Prefix
	x25519  [32]byte
	subject string
	tokenID string
}

func (b *Ban) targets() []target {
	all := []target{{address: b.Address}, {source: b.Source}, {address: b.Alias}, {x25519: b.X25519Key}, {subject: b.Subject}, {tokenID: b.TokenID}}
	return slices.DeleteFunc(all, func(t target) bool { return t == target{} })
}

// Banned returns the refusal for a peer that is banned.
func Banned() *msg.Refusal {
	return &msg.Refusal{Code: msg.CodeDenied, Reason: reason.Banned}
}

// Unreadable returns the refusal for every peer while some bans are unknown.
func Unreadable(cause error) *msg.Refusal {
	return &msg.Refusal{Code: msg.CodeOverloaded, Reason: "the relay cannot read its bans, retry later", Err: cause}
}

// Bans is a copy of the bans in a State, indexed for the checks of connections and logins. It is safe
// for concurrent use, and its zero value is empty.
type Bans struct {
	// LoadErr, if not nil, is why the State could not be read. It is set before the Bans are shared.
	LoadErr error

	mu       sync.RWMutex
	byKey    map[string]*Ban
	byTarget map[target][]*Ban // an alias can have a ban of its own, so there may be several
	damaged  map[string]bool   // the keys whose records could not be decoded
}

// Apply records a change to BanBucket. After an error, Err fails too until that key changes again.
func (t *Bans) Apply(item inbox.Item, deleted bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.byKey[item.Key]; old != nil {
		t.remove(old)
	}
	if delete(t.damaged, item.Key); deleted {
		return nil
	}
	b, err := decodeBan(item.Key, item.Value)
	if err != nil {
		if t.damaged == nil {
			t.damaged = make(map[string]bool)
		}
		t.damaged[item.Key] = true
		return err
	}
	t.add(b)
	return nil
}

// Err returns an error if the State may have bans that are missing here.
func (t *Bans) Err() error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.LoadErr == nil && len(t.damaged) > 0 {
		return fmt.Errorf("%w (%d in all); %s", errBanRecord, len(t.damaged), DamageRemedy)
	}
	return t.LoadErr
}

// DamageRemedy tells an operator what to do about records that cannot be decoded.
const DamageRemedy = "upgrade, restore a backup, or delete it with sotto admin bans --discard-unreadable"

// Damaged returns the keys whose records could not be decoded.
func (t *Bans) Damaged() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Keys(t.damaged))
}

func (t *Bans) add(b *Ban) {
	if t.byKey == nil {
		t.byKey, t.byTarget = make(map[string]*Ban), make(map[target][]*Ban)
	}
	t.byKey[b.Key()] = b
	for _, who := range b.targets() {
		t.byTarget[who] = append(t.byTarget[who], b)
	}
}

func (t *Bans) remove(b *Ban) {
	delete(t.byKey, b.Key())
	for _, who := range b.targets() {
		t.byTarget[who] = slices.DeleteFunc(t.byTarget[who], func(other *Ban) bool { return other == b })
		if len(t.byTarget[who]) == 0 {
			delete(t.byTarget, who)
		}
	}
}

// Len returns the number of bans, including expired ones.
func (t *Bans) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byKey)
}

// Get returns the ban with a key, or nil. It may have expired, and must not be modified.
func (t *Bans) Get(key string) *Ban {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byKey[key]
}

// All returns the bans in no order, including expired ones. They must not be modified.
func (t *Bans) All() []*Ban {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byKey))
}

// HasAddress reports whether an address is banned.
func (t *Bans) HasAddress(a msg.Address) bool { return t.has(target{address: a}) }

// HasX25519Key reports whether a json client's key is banned.
func (t *Bans) HasX25519Key(key [32]byte) bool { return t.has(target{x25519: key}) }

// HasPermit reports whether the subject or the token of a permit is banned.
func (t *Bans) HasPermit(subject, tokenID string) bool {
	return t.has(target{subject: subject}) || t.has(target{tokenID: tokenID})
}

// HasSource reports whether a source lies within a banned prefix.
func (t *Bans) HasSource(source netip.Prefix) bool {
	if t.Len() == 0 {
		return false
	}
	for bits := range source.Bits() + 1 {
		if prefix, _ := source.Addr().Prefix(bits); t.has(target{source: prefix}) {
			return true
		}
	}
	return false
}

func (t *Bans) has(who target) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.ContainsFunc(t.byTarget[who], func(b *Ban) bool { return b.Active(time.Now()) })
}
