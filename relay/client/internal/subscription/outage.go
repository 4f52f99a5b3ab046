package subscription

import (
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
)

// restoreLater takes the relay's answer for a feed, and reports whether it is a temporary failure after which the
// feed is requested again. The failure of a new feed goes to the caller of Subscribe instead.
func (s *Set) restoreLater(f *Feed, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		f.outage = retry.Outage{}
		return false
	}
	if chans.Poll(f.settled) {
		return s.requests.RetryLater(&f.outage, err, func() { s.restore(f) })
	}
	return false
}

func (s *Set) restore(f *Feed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.Err() != nil || !f.outage.Ongoing() {
		return
	}
	_, _ = s.requests.Post(f.key.subscribeRequest(), s.onSubscribed(f)) // fails only if the client has ended
	for _, k := range f.former {
		_, _ = s.requests.Post(k.subscribeRequest(), nil)
	}
}

// IsRejoining reports whether the client is still trying to get back into a room.
func (s *Set) IsRejoining() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, feeds := range s.feeds {
		if k.Kind == Room && feeds[0].outage.Ongoing() {
			return true
		}
	}
	return false
}
