package peering

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// An admission decides which relays may have a link with this one.
type admission struct {
	self    crypto.PublicKey
	admit   func(crypto.PublicKey) bool // the operator's rule
	dir     *Directory
	history *history
	keyless keylessPeers
}

// wanted reports whether the operator wants links with a relay. The answer may change.
func (a *admission) wanted(key crypto.PublicKey) bool {
	return a.dir.is(key, Configured) || a.keyless.presented(key) || a.admit(key)
}

// allows reports whether a relay is wanted, not banned and not this one.
func (a *admission) allows(key crypto.PublicKey, now time.Time) bool {
	return key != a.self && !now.Before(a.history.get(key).bannedUntil) && a.wanted(key)
}

// Members is the set of relays that this one considers part of the mesh: itself, the linked
// relays, and those in the directory that are admitted and not failing.
type Members struct {
	self      crypto.PublicKey
	dir       *Directory
	links     *Table
	history   *history
	admission *admission

	refreshes uint64
	built     uint64 // the version of keys
	keys      []crypto.PublicKey
}

// Version returns a number that grows whenever the set may have changed.
func (m *Members) Version() uint64 {
	return m.refreshes + m.dir.version + m.links.version + m.history.version
}

// Refresh increases the version. The operator's rule can change without notice, and is applied
// again only then.
func (m *Members) Refresh() { m.refreshes++ }

// Keys returns the members. The slice is valid until the next call.
func (m *Members) Keys() []crypto.PublicKey {
	if m.keys != nil && m.built == m.Version() {
		return m.keys
	}
	m.keys, m.built = append(m.keys[:0], m.self), m.Version()
	for _, key := range m.dir.keys {
		if m.links.Get(key) != nil || !m.Failing(key) && m.admission.wanted(key) {
			m.keys = append(m.keys, key)
		}
	}
	for key := range m.links.current {
		if m.dir.relays[key] == nil {
			m.keys = append(m.keys, key)
		}
	}
	return m.keys
}

// Failing reports whether a relay has been unreachable too often to be a member. One failed dial
// is enough for a relay that was only suggested, since it may not exist.
func (m *Members) Failing(key crypto.PublicKey) bool {
	failures := m.history.get(key).failures
	return failures >= failingAfter || failures > 0 && m.dir.is(key, Suggested)
}
