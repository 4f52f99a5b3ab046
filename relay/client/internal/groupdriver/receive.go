package groupdriver

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// ErrUnkept is the reason for dropping a message about a group that the relay does not keep.
var ErrUnkept = errors.New("client: received an ephemeral message about a group")

// A Receiver decodes and verifies the letters about groups, and passes them to a Driver.
type Receiver struct{ driver *Driver }

// Receiver returns the part of d that takes letters.
func (d *Driver) Receiver() Receiver { return Receiver{d} }

// IsAboutGroups reports whether a letter is for a Receiver.
func IsAboutGroups(id [16]byte, c crypto.Content) bool {
	_, isSignal := roster.ParseSignal(id, c)
	return isSignal || c.Type == crypto.GroupKeys || c.Type == roster.ContentType
}

// Receive handles a letter for which IsAboutGroups holds. Duplicates do no harm.
func (r Receiver) Receive(l *Incoming) {
	signal, isSignal := roster.ParseSignal(l.ID, l.Content)
	switch {
	case !isSignal:
		if n, e, err := r.decode(l); err != nil {
			r.settle(l, err)
		} else {
			r.deliver(l, n.Address(), n, e)
		}
	case r.driver.cfg.Secondary:
		l.Skip()
	case signal.Kind == roster.NeedFrame:
		r.requestFrame(signal.Group, l.From)
		l.Acknowledge()
	case signal.Kind < roster.Ask || signal.Kind > roster.NeedKey: // This kind of signal is from a later release.
		l.Acknowledge()
	default:
		letter := groups.Letter{Kind: groups.Kind(signal.Kind), Peer: l.From, Epoch: signal.Epoch}
		r.deliver(l, signal.Group, Name{}, groups.Received{Letter: letter})
	}
}

func (r Receiver) requestFrame(address logs.Group, member crypto.PublicKey) {
	d := r.driver
	_ = d.locked(d.life, func() {
		if g := d.running[address]; g != nil {
			n := g.name()
			d.later(func() { d.resealer.requested(n, member) })
		}
	})
}

// decode decodes a letter that is not a signal.
func (r Receiver) decode(l *Incoming) (n Name, e groups.Received, err error) {
	in := groups.Letter{Peer: l.From}
	key, owner, isSupply := roster.ParseSupply(l.Data)
	switch {
	case !l.Sealed:
		err = errors.New("it is not sealed")
	case l.Type == crypto.GroupKeys:
		in.Kind, in.Marked, owner = groups.KeyLetter, strings.HasPrefix(string(l.ID[:]), roster.Marker), l.From
		in.Hosted = strings.HasPrefix(string(l.ID[:]), roster.HostedMarker)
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
		err = in.Roster.CheckEpoch(r.driver.Clock.latest())
	}
	switch e.Letter = in; {
	case err != nil:
		return n, e, fmt.Errorf("%w: %w", groups.ErrInvalidLetter, err)
	case in.Roster != nil:
		return Name{in.Roster.Admins.Owner, in.Roster.Admins.Group}, e, nil
	case in.Key.Epoch() == 0:
		return n, e, groups.ErrInvalidLetter
	}
	return Name{owner, in.Key.ID()}, e, nil
}

func (r Receiver) deliver(l *Incoming, address logs.Group, n Name, e groups.Received) {
	d := r.driver
	// What is outside the relay's window must not wait for a comparison, because there could be any number.
	if kind := e.Letter.Kind; !l.Kept && kind != groups.RosterLetter && (kind != groups.KeyLetter || d.Table.Get(n).IsHosted()) {
		r.driver.cfg.Drop(e.Letter.Peer, ErrUnkept)
		return
	}
	_ = d.locked(d.life, func() {
		running := d.group(address, n)
		e.Token = d.expect(running, func(done groups.Done) {
			d.Report(errorOf(groups.Done{Failures: done.Failures}))
			r.settle(l, done.Err)
			if e.Letter.Kind == groups.NeedKeySignal { // the sender's other devices would need it too
				r.requestFrame(address, l.From)
			}
		})
		d.step(running, e)
	})
}

// settle acknowledges a letter, unless it has failed for a reason that may pass. It is then received again,
// at the latest after the next login.
func (r Receiver) settle(l *Incoming, err error) {
	isOvertaken := err == groups.ErrInvalidLetter && l.Type == crypto.GroupKeys && roster.IsDispensable(l.ID)
	// A hosted group's keys can come out of order after an absence, and a removed client has nothing left to do.
	if err == nil || isOvertaken || err == groups.ErrRemoved {
		l.Acknowledge()
		return
	}
	if r.driver.life.Reason() == nil && err != groups.ErrDisconnected && !errors.Is(err, groups.ErrOtherRelay) {
		r.driver.cfg.Drop(l.From, err)
	}
	final := []error{
		groups.ErrInvalidLetter, groups.ErrTooLarge, groups.ErrOtherRelay, groups.ErrUnsupported,
		ErrRelayRoster, groups.ErrNotOwner, groups.ErrNoKey,
	}
	if err != groups.ErrKeyLost && slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) }) {
		l.Discard()
		return
	}
	l.Skip()
	if r.driver.cfg.IsTemporary(err) {
		l.Retry()
	}
}
