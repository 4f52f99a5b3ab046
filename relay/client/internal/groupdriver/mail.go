package groupdriver

import (
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// maxSharing is how many members a key is sent to at a time, so that one whose card is slow to
// arrive does not delay the others.
const maxSharing = 64

// A Mailer encodes and queues the letters about groups (spec groups.md, "Telling members").
type Mailer struct {
	cfg   *Config
	cards *lastingCards
}

// A dispensableError is the failure of a letter about a hosted group, whose recipient learns the same from the relay.
type dispensableError struct{ error }

func isDispensable(err error) bool { return errors.As(err, new(dispensableError)) }

// Send queues letters, and returns the recipients for which that has failed.
func (m *Mailer) Send(ctx context.Context, n Name, isHosted bool, letters []groups.Letter) []groups.Failure {
	if slices.ContainsFunc(letters, func(l groups.Letter) bool { return l.Kind == groups.NeedKeySignal }) {
		m.cfg.Client.PrepareForKey(ctx) // the answers are sealed to our card, and are not repeated soon
	}
	byPeer := make(map[crypto.PublicKey][]groups.Letter)
	for _, l := range letters {
		byPeer[l.Peer] = append(byPeer[l.Peer], l)
	}
	return forEachMember(slices.Collect(maps.Keys(byPeer)), func(to crypto.PublicKey) (failure error) {
		for _, l := range byPeer[to] { // a signal needs no card, so it may succeed after a key has failed
			if err := m.sendOne(ctx, n, isHosted, l); failure == nil {
				failure = err
			}
		}
		if failure != nil && isHosted {
			m.cfg.Client.NotTold(to, failure)
			return dispensableError{failure}
		}
		return failure
	})
}

func (m *Mailer) sendOne(ctx context.Context, n Name, isHosted bool, l groups.Letter) error {
	client, out := m.cfg.Client, Outgoing{To: l.Peer, Quiet: !l.Push}
	if isHosted {
		ctx = e2ee.Quietly(ctx)
		out.IDPrefix = roster.HostedMarker
		wouldWeaken, err := m.wouldWeakenKey(ctx, l)
		if err != nil {
			return err
		}
		if wouldWeaken {
			l = groups.Letter{Kind: groups.ChangedSignal, Peer: l.Peer, Epoch: l.Key.Epoch()}
		}
	}
	switch l.Kind {
	case groups.KeyLetter:
		out.Content = l.Key.Content()
		if l.Marked && !isHosted {
			out.IDPrefix = roster.UnhostedMarker
		}
	case groups.RosterLetter:
		out.Content = roster.Content(l.Key, l.Roster)
		// The letter must not be resent to a relay that has lost its data. An admin might repair that relay from the
		// outdated roster, and lose the members who were added later.
		out.Expendable = isHosted
	case groups.Supply:
		m.cfg.Sealer.Contacts.Expire(ctx, l.Peer) // it has probably lost the keys of its last card
		out.Content = roster.Supply(l.Key, n.Owner)
	case groups.Evidence:
		out.Content = roster.Evidence(l.Roster, l.Removals)
		_, err := client.SendToIdentity(ctx, out)
		return err
	case groups.AskSignal:
		client.AwaitCard(ctx) // the answer is sealed to our card, and is not repeated soon
		fallthrough
	default:
		idPrefix, content := roster.Signal{Kind: roster.SignalKind(l.Kind), Group: n.Address(), Epoch: l.Epoch}.Encode()
		out.IDPrefix, out.Content = string(idPrefix), content
		if l.Kind == groups.ChangedSignal && out.Quiet {
			out.IDPrefix += mergingID(n, l.Peer)
		}
		flush, err := client.SendToIdentity(ctx, out)
		if err == nil && l.Kind == groups.LeaveSignal { // the program may exit next
			flush()
		}
		return err
	}
	return client.Send(ctx, out)
}

// mergingID returns the part of an ID that is the same in all quiet "changed" signals from one group to one member.
// Because they share an ID, an outbox or inbox holds only one of these signals. One is enough, since it makes the
// member fetch the latest roster.
func mergingID(n Name, member crypto.PublicKey) string {
	address := n.Address()
	sum := sha256.Sum256(slices.Concat(address[:], member[:]))
	return string(sum[:4])
}

// wouldWeakenKey reports whether a letter would seal a key without a card, although its recipient can take that key from
// the key block. This happens when a device first writes to a member whose card has expired.
func (m *Mailer) wouldWeakenKey(ctx context.Context, l groups.Letter) (bool, error) {
	if l.Kind != groups.KeyLetter && l.Kind != groups.RosterLetter {
		return false, nil
	}
	hasNoCard, err := m.cfg.Sealer.Contacts.HasNoCard(ctx, l.Peer)
	if !hasNoCard {
		return false, err
	}
	lasting, err := m.cards.find(ctx, m.cfg.Connections.Current(), []crypto.PublicKey{l.Peer})
	return len(lasting) > 0, err
}

// forEachMember calls f concurrently, and returns the members for which it has failed.
func forEachMember(members []crypto.PublicKey, f func(crypto.PublicKey) error) []groups.Failure {
	var running sync.WaitGroup
	slots := make(chan struct{}, maxSharing)
	results := make([]groups.Failure, len(members))
	for i, member := range members {
		slots <- struct{}{}
		running.Go(func() {
			results[i] = groups.Failure{Peer: member, Err: f(member)}
			<-slots
		})
	}
	running.Wait()
	return slices.DeleteFunc(results, func(r groups.Failure) bool { return r.Err == nil })
}
