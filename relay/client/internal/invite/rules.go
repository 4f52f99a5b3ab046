package invite

import (
	"maps"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

const day = 24 * time.Hour

// Limits of a link.
const (
	DefaultLifetime = 7 * day
	MaxLifetime     = 365 * day
	MaxUses         = 1000
	MaxDepartures   = 1024
	MaxDelay        = wire.MaxJoinDelay

	maxUncounted = 256      // keys that wait, were declined or have withdrawn
	grace        = 30 * day // after the expiry, until both sides forget the link

	// A key that has a use is added so many times at once, and then once in admissionPause.
	admissionBurst = 5
	admissionPause = time.Hour

	// clockTolerance is how far two devices may differ on the relay's time. A newcomer's first repeat comes a minute
	// after its request.
	clockTolerance = 5 * time.Second
)

// A Verdict is the decision on a request. The refusals have the numbers of their reasons.
type Verdict uint8

const (
	UsedUp Verdict = iota + 1
	Expired
	Revoked
	Declined
	Full

	Admit
	Hold    // for approval
	Ignore  // the newcomer has been answered, or asks again
	Confirm // the roster lists the key already, so it is only made a guest
)

// IsRefusal reports whether the newcomer is told of v.
func (v Verdict) IsRefusal() bool { return v >= UsedUp && v <= Full }

// Terms are what the maker stores of a link. Only Revoked ever changes.
type Terms struct {
	Link
	Page          string
	Uses          int
	Epoch, Admins uint32 // the group's epoch and admin serial when the link was made; the serial is only stored
	Revoked       bool
	Copied        bool `json:",omitempty"` // another device of the identity made the link
}

// An Applicant is a key that has presented a link.
type Applicant struct {
	Name  string
	Nonce Nonce
	Asked time.Time

	Waiting  bool // for approval, or after that to be added
	Counted  bool // it has one of the uses
	Declined bool

	// Rested limits how often the key is added. Each addition moves it admissionPause further into the future.
	Rested time.Time

	// Revision counts the changes, so that devices can tell which of them has the latest.
	Revision uint32 `json:",omitempty"`
}

func (a Applicant) isUncounted() bool { return !a.Counted }

// IsAnswered reports whether the key has been added for a request that the relay accepted at the given time.
// A browser's service worker answers requests, but leaves them in the inbox.
func (a Applicant) IsAnswered(nonce Nonce, accepted time.Time) bool {
	return a.WasAddedUnder(nonce) && !accepted.After(a.Asked.Add(clockTolerance))
}

// WasAddedUnder reports whether the key has been added for the request with a nonce.
func (a Applicant) WasAddedUnder(nonce Nonce) bool { return !a.Rested.IsZero() && a.Nonce == nonce }

// NoteAddition records that the key has been added.
func (a *Applicant) NoteAddition() {
	if a.Rested.Before(a.Asked) {
		a.Rested = a.Asked
	}
	a.Waiting, a.Rested = false, a.Rested.Add(admissionPause)
}

// An Offer is a link with all that has happened to it.
type Offer struct {
	Terms
	Applicants map[crypto.PublicKey]Applicant
	Departures map[uint32]uint32 // the epoch that followed another only because a member left or another admin was demoted

	Taken  int  // the uses according to the identity's record, which may lack some of their applicants
	Shared bool // the link is in that record
}

// NewOffer returns a link that nobody has presented.
func NewOffer(t Terms) *Offer {
	return &Offer{Terms: t, Applicants: make(map[crypto.PublicKey]Applicant), Departures: make(map[uint32]uint32)}
}

// Clone returns a deep copy.
func (o *Offer) Clone() *Offer {
	clone := *o
	clone.Applicants = maps.Clone(o.Applicants)
	clone.Departures = maps.Clone(o.Departures)
	return &clone
}

// Used returns the number of uses that are taken.
func (o *Offer) Used() int {
	return max(o.Taken, o.count(func(a Applicant) bool { return a.Counted }))
}

func (o *Offer) count(matches func(Applicant) bool) (n int) {
	for _, a := range o.Applicants {
		if matches(a) {
			n++
		}
	}
	return n
}

// Put records a change of an applicant, and takes a use if it has gained one.
func (o *Offer) Put(key crypto.PublicKey, a Applicant) {
	old := o.Applicants[key]
	a.Revision = old.Revision
	if a == old {
		return
	}
	if a.Counted && !old.Counted {
		o.Taken = o.Used() + 1
	}
	a.Revision++
	o.Applicants[key] = a
}

// Apply records a verdict on a key's request, for a group in the state s.
func (o *Offer) Apply(v Verdict, s *groups.State, key crypto.PublicKey, a Applicant) {
	switch {
	case v == Admit && !a.Counted:
		a.Counted = true
	case v == Hold:
		a.Waiting = true
	case v.IsRefusal() && a.Waiting && !s.Has(key):
		a.Waiting = false
	default:
		return
	}
	o.Put(key, a)
}

// Withdraw ends a key's request. It remembers the request if there is room, because a device of that key that has
// missed the departure will repeat the request.
func (o *Offer) Withdraw(key crypto.PublicKey, nonce Nonce, now time.Time) {
	a, isKnown := o.Applicants[key]
	if !isKnown && o.count(Applicant.isUncounted) >= maxUncounted {
		return
	}
	a.Nonce, a.Asked, a.Waiting = nonce, now, false
	if a.Counted && a.Rested.IsZero() {
		a.NoteAddition()
	}
	o.Put(key, a)
}

// IsAheadOf reports whether another device made the link for a group, or an epoch, that the state s lacks.
// This device cannot decide on it then.
func (o *Offer) IsAheadOf(s *groups.State) bool {
	return o.Copied && (s == nil || max(s.Epoch(), s.Ended) < o.Epoch)
}

// LastEpoch returns the latest epoch in which the link holds.
func (o *Offer) LastEpoch() uint32 {
	epoch := o.Epoch
	for o.Departures[epoch] > epoch {
		epoch = o.Departures[epoch]
	}
	return epoch
}

// HasEnded reports whether the link was revoked, or may have seen a removal or its maker's demotion.
func (o *Offer) HasEnded(s *groups.State) bool {
	return o.Revoked || !s.IsJoined() || !s.IsAdmin(o.Maker) || s.Epoch() > o.LastEpoch()
}

// IsKnownToHaveEnded is HasEnded for a device that may lack the state of the link's group.
func (o *Offer) IsKnownToHaveEnded(s *groups.State) bool {
	return o.Revoked || !o.IsAheadOf(s) && o.HasEnded(s)
}

// Judge decides on a request that was made at the time asked, for a group in the state s.
func (o *Offer) Judge(s *groups.State, key crypto.PublicKey, nonce Nonce, asked time.Time, isApproved bool) Verdict {
	a, isKnown := o.Applicants[key]
	isWithdrawn := isKnown && !a.Counted && !a.Waiting && a.Nonce == nonce
	// The key may have left since it repeated its request. Without a hosted roster, it may need the invitation again.
	isRepeat := s.IsHosted() && a.WasAddedUnder(nonce)
	switch {
	case o.HasEnded(s):
		return Revoked
	case a.Declined:
		return Declined
	case asked.After(o.Expiry()) && !a.Waiting:
		return Expired
	case isRepeat && s.Has(key):
		return Confirm
	case isRepeat, isWithdrawn, !a.Counted && o.Used() >= o.Uses:
		return UsedUp
	case s.IsHosted() && len(s.Members) >= roster.MaxMembers && !s.Has(key):
		return Full
	case !a.Waiting && a.Rested.Sub(asked) > (admissionBurst-1)*admissionPause:
		return UsedUp
	case a.Counted || !o.Approval || isApproved:
		return Admit
	case !a.Waiting && o.count(Applicant.isUncounted) >= maxUncounted:
		return Ignore
	}
	return Hold
}

// Expiry returns when the link expires.
func (l *Link) Expiry() time.Time { return time.Unix(int64(l.Expires), 0) }

// IsForgotten reports whether the link has expired so long ago that nobody asks or answers any more.
func (l *Link) IsForgotten(now time.Time) bool { return now.After(l.Expiry().Add(grace)) }

// A Join is what a newcomer stores of its request.
type Join struct {
	Link    Link
	Name    string
	Nonce   Nonce
	Made    time.Time
	Left    uint32  // the last epoch of an earlier membership, or zero
	Refusal Verdict // zero while it waits
}

// Request returns the letter to the link's maker.
func (j *Join) Request() Letter {
	return Letter{Kind: Request, Owner: j.Link.Owner, Group: j.Link.Group, Nonce: j.Nonce, Secret: j.Link.Secret, Name: j.Name}
}

// NextRepeat returns when to repeat the request. last is when this client has done so, or zero.
func (j *Join) NextRepeat(last time.Time) time.Time {
	if last.IsZero() {
		return j.Made.Add(time.Minute)
	}
	return last.Add(min(max(3*last.Sub(j.Made), time.Minute), day))
}
