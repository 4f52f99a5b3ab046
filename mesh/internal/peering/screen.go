package peering

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

const (
	rejectTime     = time.Hour // A wrong or dead address is not learned again for this long.
	ownAddressTime = 24 * time.Hour
)

// A screen keeps addresses out of the directory that are invalid or have proved useless.
type screen struct {
	dir       *Directory
	private   bool // private addresses are allowed
	advertise string

	wrong *ttlcache.Cache[relayAt, struct{}]          // another key answered at the address
	dead  *ttlcache.Cache[crypto.PublicKey, struct{}] // removed as unreachable
	own   *ttlcache.Cache[string, struct{}]           // we answered at the address ourselves
}

// A relayAt is a claim that a relay is at an address. If it is false, the address may still be
// that of another relay.
type relayAt struct {
	key     crypto.PublicKey
	address string
}

func newScreen(dir *Directory, private bool, advertise string) *screen {
	return &screen{
		dir: dir, private: private, advertise: advertise,
		wrong: ttlcache.New[relayAt, struct{}](maxRelays),
		dead:  ttlcache.New[crypto.PublicKey, struct{}](maxRelays),
		own:   ttlcache.New[string, struct{}](64),
	}
}

// learn adds a relay to the directory if its address passes.
func (s *screen) learn(key crypto.PublicKey, address string, t Trust, by crypto.PublicKey, now time.Time) {
	switch {
	case t == Suggested && s.dir.relays[key] != nil: // the common case, and cheaper than the checks
	case address == s.advertise:
	case t < Verified && (!s.valid(address) || key.Check() != nil || s.disproved(key, address, now)):
	case t == Suggested && s.dead.Has(key, now):
	default:
		s.dir.add(key, address, t, by, now)
	}
}

func (s *screen) valid(address string) bool { return CheckAddress(address, s.private) == nil }

func (s *screen) isOwn(address string, now time.Time) bool { return s.own.Has(address, now) }

// disproved reports whether dialling the address has reached another relay, or this one.
func (s *screen) disproved(key crypto.PublicKey, address string, now time.Time) bool {
	return s.wrong.Has(relayAt{key, address}, now) || s.isOwn(address, now)
}

func (s *screen) markOwn(address string, now time.Time) {
	s.own.Put(address, struct{}{}, now.Add(ownAddressTime))
}

// markWrong records that another relay answered where key was expected.
func (s *screen) markWrong(key crypto.PublicKey, address string, now time.Time) {
	s.wrong.Put(relayAt{key, address}, struct{}{}, now.Add(rejectTime))
	if r := s.dir.relays[key]; r != nil && r.trust < Verified && r.address == address {
		s.dir.remove(key)
	}
}

// markDead records that a relay has long been unreachable. One that was never verified is
// removed, and remembered so that other relays cannot suggest it again at once.
func (s *screen) markDead(key crypto.PublicKey, now time.Time) {
	r := s.dir.relays[key]
	if r == nil {
		return
	}
	r.stale = true
	if r.trust < Verified {
		s.dir.remove(key)
		s.dead.Put(key, struct{}{}, now.Add(rejectTime))
	}
}
