package guests

import (
	"errors"
	"iter"
	"maps"
	"time"

	"github.com/sotto-relay/sotto/internal/ratelimit"
	"github.com/sotto-relay/sotto/internal/wire/reason"
)

// Limits that the operator cannot change.
const (
	maxPasses     = 1024 // maxPasses limits one sponsor's passes, including those that have ended and are not forgotten yet.
	maxApplicants = 256  // maxApplicants limits one pass's applicants to as many as a link lets wait for approval.
)

// An applicant may send a few letters at once, and then one an hour. All applicants of a pass share a second allowance.
var (
	applicantRate = ratelimit.Rate{Interval: time.Hour, Depth: 5 * time.Hour}
	passRate      = ratelimit.Rate{Interval: 5 * time.Minute, Depth: 2 * maxApplicants * 5 * time.Minute}
)

// A Refusal is a reason that is meant for the peer.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Why a key is not admitted. Each fits into a close frame.
const (
	ErrUnknown Refusal = reason.InvitationPrefix + "link is not enough for this relay, which has no pass for it; " +
		"ask for a new link, or " + reason.TokenSuffix
	ErrExpired Refusal = reason.InvitationPrefix + "link has expired; ask for a new one"
	ErrUsedUp  Refusal = reason.InvitationPrefix + "link has been used up; ask for a new one"
	ErrRevoked Refusal = reason.InvitationPrefix + "link was revoked, or has ended; ask for a new one"
	ErrCrowded Refusal = reason.InvitationPrefix + "link has been presented by too many keys; ask for a new one"
	ErrNoRoom  Refusal = reason.InvitationPrefix + "is from a user who has too many guests; " +
		"the relay's operator can remove some, or raise the limit"
	ErrEnded Refusal = reason.InvitationPrefix + "has ended, because the user who made it is no longer admitted; " +
		"ask for a new link, or " + reason.TokenSuffix
)

// Why a maker's request is refused.
const (
	ErrGuestLimit Refusal = "you have as many guests as the relay allows; its operator can remove some, or raise the limit guests"
	ErrPassLimit  Refusal = "you have made 1,024 links that have not been expired for 30 days; make links with several uses instead"
)

// ErrStranger means that a key has neither an entry nor a pass.
var ErrStranger = errors.New("the key is no guest")

// A Standing is the reason for which a key is admitted, provided that its sponsor still is.
type Standing struct {
	Stage   Stage
	Sponsor string // empty for a User
	Inviter Key
}

// A list has the entries and the passes in memory, and decides on them. It does no I/O, and has no lock.
type list struct {
	limit int // limit is the most guests that one sponsor may have.

	entries map[Key]Entry
	passes  map[string]Pass
	devices map[string]DevicePass

	guestsOf     map[string]int // guestsOf counts the guests of each sponsor.
	passesOf     map[string]int // passesOf counts the passes of each sponsor.
	applicantsOf map[string]int // applicantsOf counts the applicants of each pass.

	keyLetters  map[Key]ratelimit.Bucket
	passLetters map[string]ratelimit.Bucket
}

func newList(limit int) *list {
	return &list{
		limit: limit, entries: make(map[Key]Entry), passes: make(map[string]Pass), devices: make(map[string]DevicePass),
		guestsOf: make(map[string]int), passesOf: make(map[string]int), applicantsOf: make(map[string]int),
		keyLetters: make(map[Key]ratelimit.Bucket), passLetters: make(map[string]ratelimit.Bucket),
	}
}

func add(counts map[string]int, name string, n int) {
	counts[name] += n
	if counts[name] == 0 {
		delete(counts, name)
	}
}

func (l *list) count(e Entry, n int) {
	if e.Stage == Applicant {
		add(l.applicantsOf, e.Pass, n)
	}
	if e.WithoutPass().Stage == Guest {
		add(l.guestsOf, e.Sponsor, n)
	}
}

// setEntry replaces a key's entry, or deletes it if e is zero.
func (l *list) setEntry(key Key, e Entry) {
	l.count(l.entries[key], -1)
	l.count(e, 1)
	delete(l.keyLetters, key)
	delete(l.entries, key)
	if e.Stage != "" {
		l.entries[key] = e
	}
}

// setPass replaces a pass, or deletes it if p is zero.
func (l *list) setPass(id string, p Pass) {
	if old, ok := l.passes[id]; ok {
		add(l.passesOf, old.Sponsor, -1)
	}
	if p.Format == 0 {
		delete(l.passes, id)
		delete(l.passLetters, id)
		return
	}
	l.passes[id] = p
	add(l.passesOf, p.Sponsor, 1)
}

func (l *list) hasRoom(sponsor string) bool { return l.guestsOf[sponsor] < l.limit }

// standing returns what a key's entry allows. The error is a Refusal or ErrStranger.
func (l *list) standing(key Key, now time.Time) (Standing, error) {
	switch e := l.entries[key]; e.Stage {
	case Applicant:
		return l.applicantStanding(e.Pass, now)
	case Guest, User:
		return Standing{Stage: e.Stage, Sponsor: e.Sponsor, Inviter: Key(e.Inviter)}, nil
	}
	return Standing{}, ErrStranger
}

// applicantStanding lets an applicant wait beyond the expiry, because the maker answers a request that came in time.
func (l *list) applicantStanding(id string, now time.Time) (Standing, error) {
	p, ok := l.passes[id]
	switch {
	case !ok || p.isForgotten(now):
		return Standing{}, ErrExpired
	case p.State == UsedUp:
		return Standing{}, ErrUsedUp
	case p.State != Open:
		return Standing{}, ErrRevoked
	case !l.hasRoom(p.Sponsor):
		return Standing{}, ErrNoRoom
	}
	return Standing{Stage: Applicant, Sponsor: p.Sponsor, Inviter: Key(p.Maker)}, nil
}

// offer returns the standing that a key would get by presenting a pass. The error is a Refusal.
func (l *list) offer(key Key, id string, now time.Time) (Standing, error) {
	p, ok := l.passes[id]
	if !ok {
		return Standing{}, ErrUnknown
	}
	s, err := l.applicantStanding(id, now)
	switch {
	case err != nil || l.entries[key].Pass == id:
		return s, err
	case p.hasExpired(now):
		return Standing{}, ErrExpired
	case l.applicantsOf[id] >= maxApplicants:
		return Standing{}, ErrCrowded
	}
	return s, nil
}

// present returns the entry of a key that has presented a pass.
func (l *list) present(key Key, id string, now time.Time) Entry {
	e := l.entries[key].WithoutPass()
	if e.Stage != Guest {
		e = Entry{Format: format, Since: now.Unix()}
	}
	e.Stage = Applicant
	e.Pass = id
	return e
}

// checkRoom returns why a sponsor's new pass would admit nobody, or nil.
func (l *list) checkRoom(sponsor string) error {
	switch {
	case !l.hasRoom(sponsor):
		return ErrGuestLimit
	case l.passesOf[sponsor] >= maxPasses:
		return ErrPassLimit
	}
	return nil
}

// revise returns the pass to store after a maker has described it as wanted, and whether that is a change.
// A maker without a Sponsor can only end its passes.
func (l *list) revise(id string, wanted Pass, now time.Time) (Pass, bool) {
	old, isKnown := l.passes[id]
	mayOpen := wanted.Sponsor != "" && (wanted.Sponsor == old.Sponsor || l.passesOf[wanted.Sponsor] < maxPasses)
	wanted.Format = format
	switch {
	case !isKnown:
		wanted.Expires = min(wanted.Expires, now.Add(maxLifetime).Unix())
		return wanted, wanted.State == Open && mayOpen && !wanted.hasExpired(now)
	case Key(old.Maker) != Key(wanted.Maker) || old.State.isFinal():
		return old, false
	case wanted.State != Open:
		wanted.Expires, wanted.Sponsor = old.Expires, old.Sponsor
		return wanted, wanted.State != old.State
	}
	// An open pass moves to the maker's present credential, so that it outlasts a change of tokens.
	wanted.Expires = old.Expires
	return wanted, mayOpen && (old.State != Open || old.Sponsor != wanted.Sponsor)
}

// accept returns the entry of an applicant whom a maker has added, or the zero Entry if the key is no applicant of that maker.
// The state of the pass does not matter, since this addition may be what has used it up.
func (l *list) accept(maker Key, id string, key Key, now time.Time) (Entry, error) {
	p, ok := l.passes[id]
	switch {
	case !ok || Key(p.Maker) != maker || l.entries[key].Stage != Applicant:
		return Entry{}, nil
	case !l.hasRoom(p.Sponsor):
		return Entry{}, ErrGuestLimit
	}
	return Entry{Format: format, Stage: Guest, Sponsor: p.Sponsor, Inviter: p.Maker, Since: now.Unix()}, nil
}

// move returns the entry of a guest with another sponsor and inviter.
func (l *list) move(key Key, sponsor string, inviter Key) (Entry, error) {
	e := l.entries[key].WithoutPass()
	switch {
	case e.Stage != Guest:
		return Entry{}, ErrStranger
	case e.Sponsor != sponsor && !l.hasRoom(sponsor):
		return Entry{}, ErrGuestLimit
	}
	e.Sponsor = sponsor
	e.Inviter = inviter[:]
	return e, nil
}

// allowLetter reports whether an applicant may send another letter, and counts it.
func (l *list) allowLetter(key Key, now time.Time) bool {
	id := l.entries[key].Pass
	if _, ok := l.passes[id]; !ok {
		return false
	}
	own, shared, clock := l.keyLetters[key], l.passLetters[id], time.Duration(now.UnixNano())
	if own.Take(1, applicantRate, clock) == 0 || shared.Take(1, passRate, clock) == 0 {
		return false
	}
	l.keyLetters[key], l.passLetters[id] = own, shared
	return true
}

// forgotten returns the passes that nobody answers any more, and their applicants.
func (l *list) forgotten(now time.Time) (ids []string, applicants []Key) {
	for id, p := range l.passes {
		if p.isForgotten(now) {
			ids = append(ids, id)
		}
	}
	for key, e := range l.entries {
		if p, ok := l.passes[e.Pass]; e.Stage == Applicant && (!ok || p.isForgotten(now)) {
			applicants = append(applicants, key)
		}
	}
	return ids, applicants
}

func (l *list) all() iter.Seq2[Key, Entry] { return maps.All(maps.Clone(l.entries)) }
