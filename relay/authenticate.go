package relay

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/transport"
)

// Authentication is separate from the Policy so that it does not depend on what a dialect does: the
// core asks at every claim, for every session that becomes ready without one, and for every Request. A
// new dialect is therefore closed by default. A session keeps its credentials, so that Reauthenticate
// can revoke access by asking again. Permissions are data in the Permit, and are checked without the
// goroutine that a policy costs.

// Credentials are what a peer presents to [Server.Authenticate].
type Credentials struct {
	Conn ConnInfo

	// Address is the one that the peer asks for. In RealmBrep and RealmMailbox it is a key that the peer
	// has proven to hold. It is zero in a dialect without addresses, such as blind.
	Address Address

	// Weak says that the proof of Address is not bound to this relay, as in brep's handshake v1. The peer may be another
	// relay that is passing on the proof of one of its own clients, so do not admit the peer because of its key alone.
	Weak bool

	// X25519Key is a key that a json client has proven to hold, or zero.
	X25519Key [32]byte

	Token string // may be empty

	// Invited says that the peer is a guest or has a pass, so it may be admitted although Authenticate refuses it. A pass is
	// not passed as Token. See Server.AuthenticateSponsor.
	Invited bool
}

// A Permit holds the terms on which [Server.Authenticate] admits a peer.
type Permit struct {
	Subject string    // names the user to operators; see SessionInfo
	Expires time.Time // Expires has the same meaning as in Grant.

	// Topics, if not nil, restricts the peer to these topics.
	Topics *TopicPermissions

	// Groups, if not nil, restricts the peer to these rooms, games and blind keys.
	Groups *GroupPermissions

	// Logs, if nil, allows reading and writing logs only if Topics and Groups are nil too.
	Logs *LogPermissions

	// Files, if nil, allows reading and writing stored files only if Topics, Groups and Logs are nil too.
	Files *FilePermissions

	// Recipients, if not nil, restricts the peer's direct messages and channels to these recipients.
	// Nil allows all, whatever the other fields are.
	Recipients *RecipientPermissions

	// TokenID, if not empty, lets operators ban the token alone; see [Ban]. It must not reveal the token.
	TokenID string

	// Basis is stored with the peer's push subscription, so that Policy.Push can tell whether the peer would still be
	// admitted. Its format is up to Authenticate. It must not reveal the token.
	Basis string

	// Sponsor, if not empty, lets the peer invite guests. It names the credential that they are counted against and end with,
	// and is stored for Server.AuthenticateSponsor. It must not reveal the token, or begin with "sotto-".
	Sponsor string

	guest guests.Standing // zero unless an invitation has admitted the peer
}

// TopicPermissions lists topic filters. An empty list allows nothing.
type TopicPermissions struct {
	Publish   []string // a topic must match one of these
	Subscribe []string // one of these must match every topic that a new filter matches
}

func (t *TopicPermissions) mayPublish(topic string) bool {
	return t == nil || slices.ContainsFunc(t.Publish, func(f string) bool { return pubsub.Match(f, topic) })
}

func (t *TopicPermissions) maySubscribe(filter string) bool {
	return t == nil || slices.ContainsFunc(t.Subscribe, func(f string) bool { return covers(f, filter) })
}

// keepsSubscriptions reports whether t allows every subscription that old does.
func (t *TopicPermissions) keepsSubscriptions(old *TopicPermissions) bool {
	if old == nil {
		return t.maySubscribe("#")
	}
	return !slices.ContainsFunc(old.Subscribe, func(f string) bool { return !t.maySubscribe(f) })
}

// covers reports whether the filter wide matches every topic that the filter narrow does.
func covers(wide, narrow string) bool {
	if narrow == "#" {
		narrow = "+/#" // the same, since every topic has a level
	}
	for {
		w, wideRest, wideGoesOn := strings.Cut(wide, "/")
		n, narrowRest, narrowGoesOn := strings.Cut(narrow, "/")
		switch {
		case w == "#":
			return true
		case n == "#", w != "+" && w != n:
			return false
		case !narrowGoesOn:
			return !wideGoesOn || wideRest == "#"
		case !wideGoesOn:
			return false
		}
		wide, narrow = wideRest, narrowRest
	}
}

var (
	errTopicDenied = &Refusal{Code: CodeDenied, Reason: "the token does not allow this topic"}
	errRoomDenied  = &Refusal{Code: CodeDenied, Reason: "the token does not allow this room"}
	errGameDenied  = &Refusal{Code: CodeDenied, Reason: "the token does not allow this game"}
	errBlindDenied = &Refusal{Code: CodeDenied, Reason: "the token does not allow this key"}
	errExpired     = &Refusal{Code: CodeNotAuthenticated, Close: transport.CloseTryLater, Reason: reason.AuthorizationExpired}
	errNarrowed    = &Refusal{Code: CodeNotAuthenticated, Close: transport.CloseTryLater, Reason: "the permissions have changed"}
)

// An authenticator is Server.Authenticate, or a function that extends it to guests.
type authenticator = func(context.Context, Credentials) (Permit, error)

// authenticate calls hook through a variant of consult.
func (s *Server) authenticate(
	hook authenticator, c Credentials, call func(func(context.Context, Credentials) error, Credentials) *Refusal,
) (*Permit, *Refusal) {
	c.Address, c.Token = owned(c.Address), strings.Clone(c.Token)
	permit := new(Permit) // not read after a timeout, when the hook may still write it
	r := call(func(ctx context.Context, c Credentials) (err error) {
		*permit, err = hook(ctx, c)
		return err
	}, c)
	switch {
	case r != nil:
		return nil, r
	case !permit.Expires.IsZero() && !time.Now().Before(permit.Expires):
		return nil, &Refusal{Code: CodeNotAuthenticated, Reason: errExpired.Reason}
	}
	if r := s.bans.checkPermit(permit); r != nil {
		return nil, r
	}
	return permit, nil
}

// Reauthenticate passes the credentials of every session to Authenticate again, for example after a
// token has been revoked. It ends the sessions that are refused with CodeNotAuthenticated or CodeDenied,
// waits for them as [Server.Kick] does, and returns their number. The mailbox's streams and long polls
// check their credentials too. A session for which Authenticate fails stays connected, and is checked
// again every 5 s until there is a decision. Once failed calls have taken 10 s, the remaining sessions are
// left to that check. In a cluster, it affects only this node; node.Node.Reload reaches all.
func (s *Server) Reauthenticate() (ended int) {
	s.init()
	ended, _ = s.reauthenticateAll()
	return ended
}

func (s *Server) reauthenticateAll() (ended, undecided int) {
	s.router.SignalWatchers()
	return s.reauthenticate(func(*Port) bool { return true }, recheckPatience)
}

const (
	recheckInterval = 5 * time.Second
	recheckPatience = 10 * time.Second
)

// recheckUndecided starts the repeated check of the sessions for which Authenticate has failed.
func (s *Server) recheckUndecided() {
	s.tasks.Repeat(recheckInterval, func(time.Duration) {
		s.reauthenticate(func(p *Port) bool { return p.auth.isUndecided() }, 0)
	})
}

// reauthenticate checks the selected sessions. When failed calls have used up patience, the others become undecided.
// Background work passes zero for no limit, so that every session gets its turn.
func (s *Server) reauthenticate(selected func(*Port) bool, patience time.Duration) (ended, undecided int) {
	var wasted time.Duration
	var closing sync.WaitGroup
	for _, p := range s.conns.list() {
		if p.auth == nil || !selected(p) {
			continue
		}
		began := time.Now()
		var r *Refusal
		decided := false
		if patience == 0 || wasted < patience {
			r, decided = p.auth.recheck()
		}
		if r != nil {
			ended++
			closing.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), kickGrace)
				defer cancel()
				p.closeWithin(ctx, r)
				<-p.ended.Done()
			})
		} else if !decided && p.ending.Load() { // closing has cancelled the check, which might have refused it
			closing.Go(func() {
				select {
				case <-p.ended.Done():
				case <-time.After(recheckPatience): // the session may be waiting for our caller
				}
			})
		} else if !decided {
			wasted += time.Since(began)
			p.auth.undecided.Store(true)
			undecided++
			s.recheckOnce.Do(s.recheckUndecided)
		}
	}
	closing.Wait()
	return ended, undecided
}

// CheckCredentials returns the refusal that [Server.Authenticate] would give c, and changes nothing.
// Claim makes the same check. A dialect calls this earlier if it would otherwise work for a stranger, or
// tell one something. It need not set c.Conn, or c.Token if that came with the connection.
func (p *Port) CheckCredentials(c Credentials) error {
	if p.auth == nil {
		return nil
	}
	if c.Token == "" && p.conn.Value(transport.DatagramKey) == nil { // another peer may have that port by now
		c.Token = p.login.token
	}
	if _, r := p.auth.ask(c); r != nil {
		return p.auth.final(r)
	}
	return nil
}

// An authentication holds the credentials and permit of a session. It is safe for concurrent use. It is
// nil, and allows everything, on a server without Authenticate.
type authentication struct {
	port   *Port
	hook   authenticator           // changed only before the first claim
	permit *atomic.Pointer[Permit] // permit points to the permit of the port's identity.

	undecided atomic.Bool // a recheck has failed or was left out

	// mu is held during calls of the hook, so that a revocation cannot miss a login that is under way.
	mu          sync.Mutex
	credentials Credentials
	expiry      *time.Timer
}

func (a *authentication) ask(c Credentials) (*Permit, *Refusal) {
	c.Conn = a.port.Info()
	return a.port.server.authenticate(a.hook, c, func(hook func(context.Context, Credentials) error, c Credentials) *Refusal {
		return consultFor(a.port, hookAuthenticate, hook, c)
	})
}

// final makes a refusal end the connection of a stranger, who thus gets one guess per connection.
func (a *authentication) final(r *Refusal) *Refusal {
	if a.permit.Load() != nil || r.Close != 0 {
		return r
	}
	ending := *r
	ending.Close = closeCode(r)
	return &ending
}

// present replaces the session's credentials, unless they are refused.
func (a *authentication) present(c Credentials) error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	permit, r := a.ask(c)
	if r != nil {
		return a.final(r)
	}
	a.credentials = Credentials{Address: owned(c.Address), Weak: c.Weak, X25519Key: c.X25519Key, Token: strings.Clone(c.Token)}
	if r := a.apply(permit); r != nil {
		a.port.End(r)
	}
	if r := a.port.server.bans.checkPermit(permit); r != nil { // a new ban could not find the session yet
		a.port.End(r)
		return r
	}
	return nil
}

// save returns a function that restores the credentials of a session that has been admitted, or ends it.
func (a *authentication) save() (restore func()) {
	if a == nil {
		return func() {}
	}
	c := a.credentials
	return func() {
		if a.credentials.Address == c.Address {
			return
		}
		if err := a.present(c); err != nil {
			a.port.End(err)
		}
	}
}

// renew presents the current credentials with another token.
func (a *authentication) renew(token string) error {
	if a == nil || a.permit.Load() == nil {
		return nil
	}
	c := a.credentials // only the session's own calls change them
	c.Token = token
	return a.present(c)
}

// recheck asks about the current credentials again, and returns the reason to end the session, if any.
func (a *authentication) recheck() (_ *Refusal, decided bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.undecided.Store(false) // Clear the mark before the call, whose answer may be older than a mark that is set meanwhile.
	if a.permit.Load() == nil {
		return nil, true
	}
	permit, r := a.ask(a.credentials)
	switch {
	case r == nil:
		return a.apply(permit), true
	case isRejection(r):
		return r, true
	}
	return nil, false
}

func (a *authentication) isUndecided() bool {
	return a.undecided.Load() && !a.port.ending.Load()
}

// apply replaces the permit. If the session may have subscriptions or groups that are no longer allowed,
// it must be ended with the result; its client then asks for them again. The caller holds mu.
func (a *authentication) apply(permit *Permit) *Refusal {
	a.stopTimer()
	if !permit.Expires.IsZero() && a.port.ctx.Err() == nil {
		a.expiry = time.AfterFunc(time.Until(permit.Expires), func() { a.port.End(permit.ending(errExpired)) })
	}
	if old := a.permit.Load(); old != nil && changesRestriction(old.guest.Stage, permit.guest.Stage) {
		return errLoginAgain // the session keeps its permit until it has ended
	}
	if old := a.permit.Swap(permit); old != nil && !(permit.Topics.keepsSubscriptions(old.Topics) && permit.Groups.keeps(old.Groups)) {
		return permit.ending(errNarrowed)
	}
	return nil
}

// changesRestriction reports whether a session needs other rules than those that its dialect has chosen at the login.
func changesRestriction(from, to guests.Stage) bool {
	return from != to && (from.IsRestricted() || to.IsRestricted())
}

// ending returns how a session ends when the terms of its permit no longer hold. A client takes the usual refusal as
// final unless it has a token, which a guest has not.
func (p *Permit) ending(usual *Refusal) *Refusal {
	if p.guest.Stage != "" {
		return errLoginAgain
	}
	return usual
}

func (a *authentication) stopTimer() {
	if a.expiry != nil {
		a.expiry.Stop()
		a.expiry = nil
	}
}

// close is called after the connection's context has been cancelled.
func (a *authentication) close() {
	if a != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.stopTimer()
	}
}

// settled is current, but waits for a login that is under way. It also returns the address for which the permit is.
func (a *authentication) settled() (Permit, Address) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current(), a.credentials.Address
}

// current returns the session's permit, which is zero if there is none.
func (a *authentication) current() Permit {
	if a != nil {
		if permit := a.permit.Load(); permit != nil {
			return *permit
		}
	}
	return Permit{}
}
