package relay

import (
	"time"

	"github.com/sotto-relay/sotto/relay/internal/fanout"
)

// Errors of [Port.Join], wrapped in a [Refusal] with CodeQuota.
var (
	ErrTooManyGroups = fanout.ErrTooManyGroups // see DialectLimits.Groups
	ErrGroupFull     = fanout.ErrGroupFull
)

// Errors of [Port.Move], wrapped in a [Refusal] with CodeDenied and CodeQuota respectively.
var (
	ErrMoveConflict   = fanout.ErrMoveConflict
	ErrTooManyAliases = fanout.ErrTooManyAliases
)

// Join adds the session to a group, so that it receives the group's publications. Joining
// again has no further effect. confirm, if not nil, is called with the number of members,
// including this one, before any publication can arrive. It runs under a lock and must call
// nothing but [Port.Reply].
//
// The error is a [*Refusal], from the policy or with CodeQuota.
func (p *Port) Join(a Address, confirm func(members int)) error { return p.join(a, false, confirm) }

func (p *Port) join(a Address, watch bool, confirm func(members int)) error {
	if r := p.askForGroup(a); r != nil {
		return r
	}
	return p.server.backend.groups.join(p, a, watch, confirm)
}

// askForGroup checks the session's permit, and then Policy.Join.
func (p *Port) askForGroup(a Address) *Refusal {
	if r := p.auth.current().Groups.checkGroup(a); r != nil {
		return r
	}
	return p.askToJoin(hookJoin, p.server.Policy.Join, a)
}

// Member reports whether the session is in the group a.
func (p *Port) Member(a Address) bool { return p.server.groups.Has(p.member(), a) }

// Leave removes the session from the group a, if it is a member.
func (p *Port) Leave(a Address) { p.server.backend.groups.leave(p, a) }

// PublishOptions are the options of [Port.Publish].
type PublishOptions struct {
	// Echo also sends the message to the publishing session, if it is a member.
	Echo bool

	// Whole disconnects a member whose outbox is full, with CodeOverloaded, instead of
	// dropping publications.
	Whole bool

	// Each, if not nil, is called with the session of each member for which the message was
	// queued. It runs under locks and must not block.
	Each func(Session)
}

// forFanout converts the options of a publication by p, except Each.
func (o *PublishOptions) forFanout(p *Port) fanout.Options {
	if o.Echo {
		return fanout.Options{Lossless: o.Whole}
	}
	return fanout.Options{Lossless: o.Whole, Except: p.member()}
}

// eachMember calls Each with the session of m.
func (o *PublishOptions) eachMember(m *fanout.Member) { o.Each(m.Conn.(*portEvents).session) }

// Publish sends m to the other members of the group m.To and returns the number of
// recipients. Nothing is stored. A member whose outbox is full loses its oldest
// publications, which are counted in [Stats], and gets a NoticeGroupGap.
//
// Publish sets m.From. If the group has members, it also sets m.To to the group's current
// name (see [Port.Move]), which the caller may retain. The error is a [*Refusal] from the
// policy.
//
// In a cluster, all nodes deliver publications in the same order, after Publish has returned. The
// number and Each cover only this node, and with Each, Publish waits for the delivery.
func (p *Port) Publish(m *Message, o PublishOptions) (n int, err error) {
	m.From = p.Address()
	r := p.auth.current().Groups.checkGroup(m.To)
	if r == nil {
		r = p.askToPublish(m)
	}
	if r != nil {
		p.server.ledger.Refuse(r.Code)
		return 0, r
	}
	return p.server.backend.groups.publish(p, m, o)
}

// Published returns the outcome of m, which [Port.Publish] or [Port.PublishTopic] has just accepted,
// for a session that confirms publications to its peer. That is Delivered or, in a cluster, Pending:
// the session's [Settler] then learns when all nodes are certain to get m.
func (p *Port) Published(m *Message) Outcome { return p.server.backend.groups.published(p, m) }

// Lead resolves a group name through any aliases (see [Port.Move]). It returns a itself if
// that is not an alias. It may be called from any goroutine.
func (p *Port) Lead(a Address) Address { return p.server.groups.Resolve(a) }

// Move merges the group from into the group to, which need not exist. For the duration
// grace, from is an alias: joining, leaving and publishing under it apply to the new name.
// Afterwards it is an ordinary name again. No publication under either name is lost or
// duplicated by the move. Policy.Join is consulted for both names.
//
// If from already resolves to the destination, Move does nothing. If to is an alias that
// resolves to from, that alias is removed and the group moves back.
//
// The error is a [*Refusal]. It wraps [ErrMoveConflict] if either name is any other alias,
// or if a chain would exceed AliasChain, and [ErrTooManyAliases] if a limit is reached.
// It has CodeMalformed if the names are equal or in different realms. lead is the name that
// a conflicting alias resolves to, and otherwise equals to.
func (p *Port) Move(from, to Address, grace time.Duration) (lead Address, err error) {
	if from == to || from.Realm != to.Realm {
		return to, &Refusal{Code: CodeMalformed}
	}
	for _, a := range [...]Address{from, to} {
		if r := p.askForGroup(a); r != nil {
			return to, r
		}
	}
	return p.server.backend.groups.move(p, from, to, grace)
}

// Match pairs the session with the longest-waiting session for game that has a different
// address, or else adds it to the game's queue. Results arrive in order through [Notified]:
// NoticeWaiting if the session is queued or already was, and NoticeMatched for both sessions
// of a pair.
//
// The error is a [*Refusal], from the policy or, if the session is in too many queues, with
// CodeQuota.
func (p *Port) Match(game Address) error {
	if g := p.auth.current().Groups; g != nil && !allows(g.Games, game.Name) {
		return errGameDenied
	}
	if r := p.askToJoin(hookMatch, p.server.Policy.Match, game); r != nil {
		return r
	}
	return p.server.backend.games.match(p, game)
}

// CancelMatch removes the session from the queue for game, if it is in it.
func (p *Port) CancelMatch(game Address) { p.server.backend.games.cancel(p, game) }
