package client

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// maxSharing is how many members a key is sent to at a time, so that one whose card is slow to
// arrive does not delay the others.
const maxSharing = 64

// A groupMailer encodes and queues the letters about groups (spec groups.md, "Telling members").
type groupMailer struct {
	sender *sender
	cards  *cardPublisher
}

// send queues letters, and returns the recipients for which that has failed. Only the first letter to
// a newcomer causes a push.
func (m *groupMailer) send(ctx context.Context, n groupName, letters []groups.Letter, newcomers map[crypto.PublicKey]bool) []groups.Failure {
	byPeer := make(map[crypto.PublicKey][]groups.Letter)
	for _, l := range letters {
		byPeer[l.Peer] = append(byPeer[l.Peer], l)
	}
	return forEachMember(slices.Collect(maps.Keys(byPeer)), func(to crypto.PublicKey) (failure error) {
		for i, l := range byPeer[to] { // a signal needs no card, so it may succeed after a key has failed
			if err := m.sendOne(ctx, n, l, i > 0 || !newcomers[to]); failure == nil {
				failure = err
			}
		}
		return failure
	})
}

func (m *groupMailer) sendOne(ctx context.Context, n groupName, l groups.Letter, quiet bool) error {
	o := sendOptions{noWait: true, quiet: quiet}
	var content crypto.Content
	switch l.Kind {
	case groups.KeyLetter:
		if content = l.Key.Content(); l.Marked {
			o.idPrefix = roster.Marker
		}
	case groups.RosterLetter:
		content = roster.Content(l.Key, l.Roster)
	case groups.Supply:
		m.sender.sealer.Contacts.Expire(ctx, l.Peer) // it has probably lost the keys of its last card
		content = roster.Supply(l.Key, n.owner)
	case groups.Evidence:
		_, err := m.sender.sendToIdentity(ctx, l.Peer, newMessageID("", quiet), roster.Evidence(l.Roster, l.Removals))
		return err
	case groups.NeedKeySignal, groups.AskSignal:
		m.cards.awaitFirst(ctx, m.sender.life) // the answer is sealed to our card, and is not repeated soon
		fallthrough
	default:
		idPrefix, content := roster.Signal{Kind: roster.SignalKind(l.Kind), Group: n.address(), Epoch: l.Epoch}.Encode()
		sent, err := m.sender.sendToIdentity(ctx, l.Peer, newMessageID(string(idPrefix), quiet), content)
		if err == nil && l.Kind == groups.LeaveSignal { // the program may exit next
			m.sender.flush(sent)
		}
		return err
	}
	_, err := m.sender.send(ctx, l.Peer, Content{Content: content}, o)
	return err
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
