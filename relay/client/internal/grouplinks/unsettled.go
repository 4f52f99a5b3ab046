package grouplinks

import (
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// maxLettersOfKey is how many unsettled letters from one key about one group are remembered. An inbox holds only a
// request and one repeat of it.
const maxLettersOfKey = 4

// An applicant is a key that has written about a group.
type applicant struct {
	key   crypto.PublicKey
	group logs.Group
}

// unsettled holds the requests and "leave" signals that the Desk has not acknowledged, including those that it has
// left at the relay. A request voids its sender's earlier "leave" signals, and a "leave" signal voids its sender's
// earlier requests. It is safe for concurrent use.
type unsettled struct {
	mu     sync.Mutex
	trails map[applicant]*trail // at most maxLetters
}

// A trail holds the letters from one key about one group.
type trail struct {
	letters []*deskLetter // oldest first

	// These fields identify the first "leave" signal of the key's latest departure. A former member repeats the
	// signal, even after it has asked to join again.
	leftIn  uint32
	leaveID [16]byte
}

// add records a request or a "leave" signal. It returns false for a letter that is already void, or that only repeats
// an earlier "leave" signal.
func (u *unsettled) add(l *deskLetter) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.trailOf(l.applicant)
	if l.in.IsRetry { // a retry arrives out of the inbox's order
		i := slices.IndexFunc(t.letters, func(first *deskLetter) bool { return first.in.ID == l.in.ID })
		if i < 0 {
			return true
		}
		if t.letters[i].isSettled.Load() {
			return false
		}
		l.voided = t.letters[i].voided
		t.letters[i] = l
		return true
	}
	if l.isLeave {
		if l.leftIn <= t.leftIn && l.in.ID != t.leaveID {
			return false
		}
		t.leftIn = l.leftIn
		t.leaveID = l.in.ID
	}
	for _, earlier := range t.letters {
		if earlier.isLeave != l.isLeave {
			earlier.acknowledge()
		}
		if l.isLeave && !earlier.isLeave {
			l.voided = append(l.voided, earlier.Letter)
		}
	}
	t.letters = append(t.letters[max(0, len(t.letters)+1-maxLettersOfKey):], l)
	return true
}

func (u *unsettled) trailOf(a applicant) *trail {
	if t := u.trails[a]; t != nil {
		return t
	}
	for other := range u.trails {
		if len(u.trails) < maxLetters {
			break
		}
		delete(u.trails, other)
	}
	u.trails[a] = new(trail)
	return u.trails[a]
}

// remove forgets a letter that has been handled.
func (u *unsettled) remove(l *deskLetter) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.trails[l.applicant]
	if t == nil {
		return
	}
	t.letters = slices.DeleteFunc(t.letters, func(other *deskLetter) bool { return other.in.ID == l.in.ID })
	if len(t.letters) == 0 && t.leftIn == 0 {
		delete(u.trails, l.applicant)
	}
}

// isLeaving reports whether a "leave" signal from the key has arrived, and has not been handled yet.
func (u *unsettled) isLeaving(a applicant) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.trails[a]
	return t != nil && slices.ContainsFunc(t.letters, func(l *deskLetter) bool { return l.isLeave && !l.isSettled.Load() })
}
