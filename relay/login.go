package relay

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/standby"
)

// A login holds the terms on which a session has its address.
type login struct {
	weak, acks, secondary bool  // see Claim
	refused               error // why Ready has failed
	token                 string
	cancelExpiry          func() // nil if the grant does not expire
}

// Claim binds the session to an address, marks it as ready, and starts delivering the
// address's inbox. By default, an older session with that address is closed with
// CodeReplaced, and its unwritten messages go to this one.
//
// A session that already has an address moves to the new one. It leaves all matchmaking
// queues, ends its watches and bindings, and becomes invisible, but keeps its groups and subscriptions.
// Claiming the same address again only renews the token, if one is given, and calls Confirm
// with the number of messages in the inbox. Sessions that use Acks can claim only once.
//
// The error is a [*Refusal] or an error from the inbox or Recheck. After an error the session
// keeps its previous address, unless that was already released, in which case the session ends.
func (p *Port) Claim(c Claim) (err error) {
	current, claimed := p.recipient.Address()
	switch {
	case claimed && (c.Acks || p.login.acks):
		return &Refusal{Code: CodeInternal, Err: errors.New("relay: the session has an address already")}
	case claimed && current == c.Address:
		return p.claimAgain(&c)
	case p.server.Load() == Overloaded:
		p.Limited("Load")
		return &Refusal{Code: CodeOverloaded, Reason: "relay overloaded, retry later"}
	}
	if c.Token == "" {
		c.Token = p.login.token
	}
	credentials := Credentials{Address: c.Address, Weak: c.Weak, X25519Key: c.X25519Key, Token: c.Token}
	if r := p.server.bans.check(credentials); r != nil {
		return r
	}
	if claimed {
		restore := p.auth.save()
		defer func() {
			if err != nil { // the session keeps its address
				restore()
			}
		}()
	}
	if err := p.auth.present(credentials); err != nil {
		return err
	}
	grant, err := p.askToClaim(c.Address, c.Weak, c.Token)
	if err == nil && c.Recheck != nil {
		err = c.Recheck()
	}
	if err != nil {
		return err
	}
	if err := p.attach(&c, claimed, grant); err != nil {
		return err
	}
	if r := p.server.bans.check(credentials); r != nil { // the ban could not find the session yet
		p.End(r)
	}
	return nil
}

// attach carries out a claim that the policy has granted. With moves, the session has another
// address.
func (p *Port) attach(c *Claim, moves bool, grant Grant) error {
	standbyRank := p.standbyRank(c)
	c.Acks = c.Acks || standbyRank != standby.None
	p.queue.SetOptions(sendq.Options{
		Acks: c.Acks, MessageBytes: c.MessageBytes, Selects: c.Selects, Announce: c.Announce, Stamp: c.Stamp,
	})
	if c.Unproven {
		p.Unproven(0)
	}
	claim := &delivery.Claim{
		Address: c.Address, Greeting: c.Greeting, Kind: c.Kind, Confirm: c.Confirm,
		Rank: p.identity.id, Latest: c.Latest || moves, Weak: c.Weak, Strength: c.Strength,
		Reject: c.InUse == Reject, Share: c.InUse == Share, Secondary: c.Secondary, Unproven: c.Unproven,
		Standby: standbyRank,
	}
	claim.Peer, _ = p.session.(pool.Peer)
	if claim.Latest {
		claim.Rank = p.server.conns.sequence.Add(1)
	}
	err := p.server.backend.claims.claim(p, claim, moves, func() error {
		if p.flusher.Hold() {
			defer p.flusher.Release()
		}
		return p.checkCluster(p.recipient.Attach(claim, func() { p.attached(c, grant) }))
	})
	if _, has := p.recipient.Address(); moves && !has { // the address was contested just now, and the old one is gone
		p.End(err)
	}
	return err
}

// vacate gives up the session's address, and what depends on it.
func (p *Port) vacate() {
	if p.flusher.Hold() {
		defer p.flusher.Release()
	}
	defer p.reportDeparture(p.Address())
	p.recipient.Vacate()
	p.server.endpoints.UnbindAll(p)
	p.server.backend.games.cancelAll(p)
	p.server.backend.presence.remove(p)
	p.server.backend.groups.updateRosters(p)
}

// reportDeparture is called when the session has given up the address a, which may be zero.
func (p *Port) reportDeparture(a Address) {
	if s := p.server; s.waker != nil && a != (Address{}) && !p.login.secondary && !s.conns.isDraining() {
		s.waker.Left(a, p.identity.opened)
	}
}

// attached is called when the session has got the address that c asks for.
func (p *Port) attached(c *Claim, grant Grant) {
	s := p.server
	p.x25519Key.Store(provenKey(c))
	p.login.weak, p.login.acks, p.login.token = c.Weak, c.Acks, c.Token
	p.login.secondary = c.Secondary && p.standbyRank(c) == standby.None // a key with a standby session is online
	if !p.login.secondary {
		s.waker.Arrived(c.Address)
	}
	p.applyGrant(grant)
	p.Ready()
	s.quotas.register(c.Address.Realm, p.binding)
	s.rates.Restore(p.source, p.Address(), &p.reader.rates)
	s.trace(func(t *Trace) {
		if t.Claimed != nil {
			t.Claimed(p.Info(), p.Address())
		}
	})
}

func provenKey(c *Claim) *[32]byte {
	if c.X25519Key == [32]byte{} {
		return nil
	}
	return new(c.X25519Key)
}

// claimAgain is Claim for the address that the session has.
func (p *Port) claimAgain(c *Claim) error {
	if key := provenKey(c); key != nil {
		p.x25519Key.Store(key)
		if r := p.server.bans.check(Credentials{X25519Key: *key}); r != nil {
			p.End(r)
			return r
		}
	}
	if c.Token != "" {
		if err := p.Renew(c.Token); err != nil {
			return err
		}
	}
	if err := p.server.backend.claims.strengthen(p, c.Strength); err != nil {
		return err
	}
	if c.Confirm != nil {
		c.Confirm(p.Queued(c.Address))
	}
	return nil
}

// Renew passes a new token to Server.Authenticate and Policy.Claim, and replaces the session's grant. If
// either refuses, the error is a [*Refusal] and the old token and grant remain. If the session has
// no address yet, the token is only saved for Claim.
func (p *Port) Renew(token string) error {
	if err := p.auth.renew(token); err != nil {
		return err
	}
	if a, ok := p.recipient.Address(); ok {
		grant, err := p.askToClaim(a, p.login.weak, token)
		if err != nil {
			return err
		}
		p.applyGrant(grant)
	}
	p.login.token = token
	return nil
}

// askToClaim asks the policy whether the session may have, or keep, an address.
func (p *Port) askToClaim(a Address, weak bool, token string) (Grant, error) {
	hook := p.server.Policy.Claim
	if hook == nil {
		return Grant{}, nil
	}
	var grant Grant // not read after a timeout, when the hook may still write it
	r := ask(p, hookClaim, func(ctx context.Context, info ClaimInfo) (err error) {
		grant, err = hook(ctx, info)
		return err
	}, ClaimInfo{Conn: p.Info(), Address: owned(a), Weak: weak, Token: strings.Clone(token)})
	if r != nil {
		return Grant{}, r
	}
	return grant, nil
}

// applyGrant replaces the session's grant.
func (p *Port) applyGrant(g Grant) {
	if g.Principal == nil {
		p.identity.principal.Store(nil)
	} else {
		p.identity.principal.Store(new(g.Principal))
	}
	if p.login.cancelExpiry != nil {
		p.login.cancelExpiry()
		p.login.cancelExpiry = nil
	}
	if !g.Expires.IsZero() {
		p.login.cancelExpiry = p.After(time.Until(g.Expires), func() { p.End(errExpired) })
	}
}
