package direct

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
)

const (
	maxPaths, maxPathsPerKey             = 64, 16 // attempts count too
	maxAttempts, maxAttemptsPerKey       = 4, 2   // These limit simultaneous attempts.
	attemptsAMinute, attemptsAMinuteEach = 30, 15

	slotTimeout = 3 * time.Second
	slotPoll    = 50 * time.Millisecond

	// keyMemory is how long a key's failures are remembered.
	keyMemory = 10 * time.Minute

	// freeFailures do not make a listener pause, since the dialer may have restarted or changed networks.
	freeFailures = 3
)

// The listener's pauses are shorter, so that they never stop a dialer that keeps to its own.
var (
	dialerBackoff   = retry.Backoff{Min: 5 * time.Second, Max: 5 * time.Minute, Jitter: retry.NoJitter}
	listenerBackoff = retry.Backoff{Min: 5 * time.Second, Max: time.Minute, Jitter: retry.NoJitter}
)

// usage is what one key takes, or all keys together.
type usage struct {
	paths, attempts int
	starts          *rate.Limiter
}

func newUsage(perMinute int) usage {
	return usage{starts: rate.NewLimiter(rate.Limit(perMinute)/60, perMinute)}
}

func (u *usage) hasRoom(paths, attempts int) bool {
	return u.paths < paths && u.attempts < attempts && u.starts.Tokens() >= 1
}

type keyState struct {
	usage
	failures   int
	connection context.Context // connection stands for our connection to the relay during the latest attempt with this key.
	ended      time.Time       // when its latest attempt or path ended
	relayRate  float64         // bytes per second to it through the relay; zero if unknown
}

// limits bounds the attempts and paths of a Mux. Only an attempt adds a key, so their rate bounds the keys.
type limits struct {
	mu   sync.Mutex
	all  usage
	keys map[crypto.PublicKey]*keyState
}

func newLimits() *limits {
	return &limits{all: newUsage(attemptsAMinute), keys: make(map[crypto.PublicKey]*keyState)}
}

// pause returns how long the next attempt with key must still wait, if the first free failures do not count.
// The end of our connection to the relay suggests another network. It clears the failures, and closes void.
func (l *limits) pause(key crypto.PublicKey, b retry.Backoff, free int) (left time.Duration, void <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.keys[key]
	if k != nil && k.connection.Err() != nil {
		k.failures = 0
	}
	if k == nil || k.failures <= free {
		return 0, nil
	}
	return time.Until(k.ended.Add(b.Delay(k.failures - free - 1))), k.connection.Done()
}

// acquire waits a short while for room for an attempt with key.
func (l *limits) acquire(ctx, connection context.Context, key crypto.PublicKey, dials bool) (*slot, error) {
	ctx, cancel := context.WithTimeout(ctx, slotTimeout)
	defer cancel()
	for {
		if s := l.tryAcquire(connection, key, dials); s != nil {
			return s, nil
		}
		if !retry.Sleep(ctx, slotPoll) {
			return nil, errLimit
		}
	}
}

func (l *limits) tryAcquire(connection context.Context, key crypto.PublicKey, dials bool) *slot {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.keys, func(_ crypto.PublicKey, k *keyState) bool { return k.paths == 0 && time.Since(k.ended) > keyMemory })
	k := l.keys[key]
	if k == nil {
		k = &keyState{usage: newUsage(attemptsAMinuteEach)}
	}
	kept := 0
	if dials {
		kept = 1 // Keep one attempt for answering. Otherwise peers that dial each other would all wait for each other.
	}
	if !l.all.hasRoom(maxPaths, maxAttempts-kept) || !k.hasRoom(maxPathsPerKey, maxAttemptsPerKey-kept) {
		return nil
	}
	l.keys[key], k.connection = k, connection
	for _, u := range []*usage{&l.all, &k.usage} {
		u.paths++
		u.attempts++
		u.starts.Allow()
	}
	return &slot{l, k}
}

// A slot is the room for one attempt and its path. Its holder calls attempted, and then release.
type slot struct {
	limits *limits
	key    *keyState
}

// attempted ends the attempt. It takes the relay's rate in the meantime, or zero, and returns the last known.
func (s *slot) attempted(relayRate float64) float64 {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	s.limits.all.attempts--
	s.key.attempts--
	if relayRate > 0 {
		s.key.relayRate = relayRate
	}
	return s.key.relayRate
}

// release frees the slot. A path that has served well clears the key's failures, even if it failed in the end.
func (s *slot) release(served, failed bool) {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	s.limits.all.paths--
	s.key.paths--
	s.key.ended = time.Now()
	if served {
		s.key.failures = 0
	}
	if failed {
		s.key.failures++
	}
}
