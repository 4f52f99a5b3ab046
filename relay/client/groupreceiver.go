package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

var errSignalUnkept = errors.New("client: received an ephemeral message about a group")

// A groupReceiver decodes and verifies the letters about groups, and passes them to the driver.
type groupReceiver struct {
	driver *groupDriver
	count  *counters
}

// isAboutGroups reports whether a letter is for a groupReceiver or a linkDesk.
func isAboutGroups(l *Letter) bool {
	_, isSignal := roster.ParseSignal(l.ID, crypto.Content{Type: l.Type, Data: l.Data})
	return isSignal || l.Type == crypto.GroupKeys || l.Type == roster.ContentType || l.Type == invite.ContentType
}

// receive handles a letter about a group, and reports whether it was one. Duplicates do no harm.
func (g *groupReceiver) receive(a *arrival) bool {
	l := a.letter
	signal, isSignal := roster.ParseSignal(l.ID, crypto.Content{Type: l.Type, Data: l.Data})
	switch {
	case l.Type == crypto.GroupKeys || l.Type == roster.ContentType:
		if n, e, err := g.decode(l); err != nil {
			g.settle(a, err)
		} else {
			g.deliver(a, n.address(), n, e)
		}
	case !isSignal:
		return false
	case g.driver.secondary:
		a.skip()
	case signal.Kind < roster.Ask || signal.Kind > roster.NeedKey: // of a later release
		a.acknowledge()
	default:
		g.deliver(a, signal.Group, groupName{}, groups.Received{Letter: groups.Letter{Kind: groups.Kind(signal.Kind), Peer: l.From, Epoch: signal.Epoch}})
	}
	return true
}

// decode decodes a letter that is not a signal.
func (g *groupReceiver) decode(l *Letter) (n groupName, e groups.Received, err error) {
	in := groups.Letter{Peer: l.From}
	key, owner, isSupply := roster.ParseSupply(l.Data)
	switch {
	case l.Protection != ProtectionSealed:
		err = errors.New("it is not sealed")
	case l.Type == crypto.GroupKeys:
		in.Kind, in.Marked, owner = groups.KeyLetter, strings.HasPrefix(string(l.ID[:]), roster.Marker), l.From
		in.Key, err = crypto.ParseGroupKey(l.Data)
	case roster.IsEvidence(l.Data):
		in.Kind = groups.Evidence
		in.Roster, in.Removals, err = roster.ParseEvidence(l.Data)
	case isSupply:
		in.Kind, in.Key = groups.Supply, key
	default:
		in.Kind = groups.RosterLetter
		if in.Key, in.Roster, err = roster.ParseContent(l.Data); err == nil && in.Roster == nil {
			err = roster.ErrMalformed
		} else if err == nil {
			e.LogKeys = logKeyOf(in.Key)
		}
	}
	if err == nil && in.Roster != nil && in.Roster.IsHosted() { // only the owner signs any other
		err = in.Roster.CheckEpoch(g.driver.clock.latest())
	}
	switch e.Letter = in; {
	case err != nil:
		return n, e, fmt.Errorf("%w: %w", groups.ErrInvalidLetter, err)
	case in.Roster != nil:
		return groupName{in.Roster.Admins.Owner, in.Roster.Admins.Group}, e, nil
	case in.Key.Epoch() == 0:
		return n, e, groups.ErrInvalidLetter
	}
	return groupName{owner, in.Key.ID()}, e, nil
}

func (g *groupReceiver) deliver(a *arrival, address logs.Group, n groupName, e groups.Received) {
	d := g.driver
	// What is outside the relay's window must not wait for a comparison, because there could be any number.
	if kind := e.Letter.Kind; !a.kept && kind != groups.RosterLetter && (kind != groups.KeyLetter || d.table.get(n).IsHosted()) {
		g.count.drop(e.Letter.Peer, errSignalUnkept)
		return
	}
	_ = d.locked(d.life, func() {
		d.request(d.group(address, n), func(token int) groups.Event { e.Token = token; return e }, func(done groups.Done) {
			d.report(errorOf(groups.Done{Failures: done.Failures}))
			g.settle(a, done.Err)
		})
	})
}

// settle acknowledges a letter, unless it has failed for a reason that may pass. The relay then delivers
// it again after the next login.
func (g *groupReceiver) settle(a *arrival, err error) {
	if err == nil {
		a.acknowledge()
		return
	}
	if g.driver.life.reason() == nil && err != groups.ErrDisconnected {
		g.count.drop(a.letter.From, err)
	}
	final := []error{groups.ErrInvalidLetter, groups.ErrTooLarge, groups.ErrOtherRelay, groups.ErrUnsupported, errRelayRoster, ErrNotOwner, ErrNoGroupKey}
	if err != groups.ErrKeyLost && slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) }) {
		ackUnread(a.session, &a.frame)
	} else {
		a.skip()
	}
}
