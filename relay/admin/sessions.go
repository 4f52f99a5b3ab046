package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay"
)

// The default and the greatest length of a list.
const (
	DefaultMax = 10_000
	largestMax = 50_000
)

func checkMax(n int) error {
	if n < 0 || n > largestMax {
		return fmt.Errorf("a list can have between 1 and %d entries", largestMax)
	}
	return nil
}

// first returns the beginning of a list, given the Max of a query.
func first[T any](list []T, n int) []T { return list[:min(len(list), cmp.Or(max(n, 0), DefaultMax))] }

// A Session describes a connection.
type Session struct {
	ID      SessionID
	Dialect string
	Address relay.Address // zero before the login, and in dialects without addresses
	Remote  string
	Opened  time.Time
	Waiting int    // bytes queued for it
	Subject string // see relay.Permit
	TokenID string `json:",omitempty"` // likewise
}

// A SessionQuery selects the sessions that match all of its non-zero fields.
type SessionQuery struct {
	Target  Target `json:",omitzero"`
	Dialect string
	Subject string
	Max     int // the most to return; zero means DefaultMax, and the limit is 50,000
}

// A SessionList is the result of a SessionQuery.
type SessionList struct {
	Sessions []Session        // oldest first
	Total    int              // including those beyond Max
	Silent   []cluster.NodeID // the nodes that did not answer
	Private  bool             // the relay authenticates its clients, so they may have subjects and tokens
}

// Sessions lists the sessions of all nodes. Requests to the mailbox are not sessions.
func (a *Admin) Sessions(ctx context.Context, q SessionQuery) (list SessionList, err error) {
	if q.Target != (Target{}) {
		err = a.checkTarget(q.Target)
	}
	if err = cmp.Or(err, checkMax(q.Max)); err != nil {
		return list, err
	}
	answers, silent, err := a.ask(ctx, question{Sessions: &q})
	for _, answer := range answers {
		list.Total += answer.Count
		list.Sessions = append(list.Sessions, answer.Sessions...)
	}
	list.Sessions, list.Silent = oldest(list.Sessions, q.Max), silent
	list.Private = a.srv.Authenticate != nil
	return list, err
}

func (a *Admin) checkTarget(t Target) error {
	if a.srv.Cluster != nil && t.Session.Conn != 0 && t.Session.Node == 0 {
		return errors.New("in a cluster, a session id includes the node; copy it from the list of sessions")
	}
	return t.check()
}

func (a *Admin) localSessions(q SessionQuery) *answer {
	var found []Session
	node := a.srv.ClusterStats().Node
	selected := q.Target.selector(node)
	for s := range a.srv.Sessions() {
		if q.Dialect != "" && s.Dialect != q.Dialect || q.Subject != "" && s.Subject != q.Subject || q.Target != (Target{}) && !selected(s) {
			continue
		}
		session := Session{ID: SessionID{node, s.ID}, Dialect: s.Dialect, Address: s.Address, Opened: s.Opened, Waiting: s.Waiting, Subject: s.Subject, TokenID: s.TokenID}
		if s.Remote != nil {
			session.Remote = s.Remote.String()
		}
		found = append(found, session)
	}
	return &answer{Count: len(found), Sessions: oldest(found, q.Max)}
}

func oldest(sessions []Session, n int) []Session {
	slices.SortFunc(sessions, func(a, b Session) int {
		return cmp.Or(a.Opened.Compare(b.Opened), cmp.Compare(a.ID.Node, b.ID.Node), cmp.Compare(a.ID.Conn, b.ID.Conn))
	})
	return first(sessions, n)
}

// Kicked reports the sessions that have been ended.
type Kicked struct {
	Sessions int
	Silent   []cluster.NodeID // the nodes that did not answer; theirs are not counted, and may still be open
}

type kickOrder struct {
	Target Target
	Reason string // Reason is shown to the peer.
}

// Kick ends the sessions of a target on all nodes, with relay.CodeDenied. Their undelivered messages
// return to the inbox, and their clients may log in again.
func (a *Admin) Kick(ctx context.Context, t Target) (Kicked, error) {
	if err := a.checkTarget(t); err != nil {
		return Kicked{}, err
	}
	kicked, err := a.kick(ctx, kickOrder{t, reason.Kicked})
	if kicked.Sessions > 0 { // a name that matches nobody may be a token that was given in its place
		a.log.Info("admin: ended sessions", "target", t, "sessions", kicked.Sessions)
	}
	return kicked, err
}

func (a *Admin) kick(ctx context.Context, order kickOrder) (kicked Kicked, err error) {
	answers, silent, err := a.ask(ctx, question{Kick: &order})
	for _, answer := range answers {
		kicked.Sessions += answer.Count
	}
	kicked.Silent = silent
	return kicked, err
}

func (a *Admin) localKick(order kickOrder) *answer {
	selected := order.Target.selector(a.srv.ClusterStats().Node)
	return &answer{Count: a.srv.KickFunc(selected, &relay.Refusal{Code: relay.CodeDenied, Reason: order.Reason})}
}
