package relay

import (
	"bytes"
	"context"
	"iter"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

// A Pusher sends Web Push notifications for a [Server]. Only package webpush can make one.
type Pusher = push.Sender

func (s *Server) buildPush() {
	if s.Push == nil || s.Inbox == nil {
		return
	}
	s.host.Push = push.NewScheduler(push.Config{
		Table: push.NewTable(s.State, s.limits.PushBytes, s.log), Sender: s.Push,
		Banned: func(key push.Key) bool { return s.admission.Bans().HasAddress(bannedAs(KeyAddress(key))) },
		Forward: func(to push.Key, device push.Device, m *push.Message, count int) bool {
			parts, _ := s.clusterParts()
			return parts != nil && parts.Pushes.Forward(KeyAddress(to), device, m, count)
		},
		ReadsElsewhere: func(key push.Key) bool {
			parts, _ := s.clusterParts()
			return parts != nil && parts.Pushes.ReadsElsewhere(KeyAddress(key))
		},
		IsStored: func(ctx context.Context, to push.Key, seq uint64) bool {
			for e, err := range s.Inbox.Entries(ctx, KeyAddress(to), seq) {
				return err != nil || e.Seq == seq
			}
			return false
		},
	})
}

// AnnounceDevice implements host.Conn.
func (c hostConn) AnnounceDevice(device push.Device) error {
	return c.server.backend.claims.setDevice(c.port(), device)
}

// loadPush reads the subscriptions of a single server.
func (s *Server) loadPush() {
	if s.host.Push == nil {
		return
	}
	if err := s.host.Push.Table.Load(s.ctx, nil); err != nil {
		s.log.Error("cannot read the push subscriptions from the state store; some keys get no pushes until they log in", "err", err)
	}
}

// WatchPush loads the subscriptions for a new membership, and follows their changes.
func (e *clusterEvents) WatchPush(ctx context.Context, m *membership.Membership) error {
	if e.host.Push == nil {
		return nil
	}
	return e.host.Push.Table.Load(ctx, m.Watches.Watch)
}

func (e *clusterEvents) NotifyPush(to push.Key, device push.Device, m *push.Message, count int) {
	if e.host.Push != nil {
		e.host.Push.NotifyForwarded(to, device, m, count)
	}
}

// pushWhenStored implements delivery.Config.Storing. Letters to a connected key are stored too, if it does not acknowledge them.
func (s *Server) pushWhenStored(e *inbox.Entry) (stored func(seq uint64)) {
	scheduler := s.host.Push
	if scheduler == nil {
		return nil
	}
	l, ok := s.readLetter(e)
	if !ok || !scheduler.Wants(l.To, l.From) {
		return nil
	}
	m := push.NewMessage(l.From, l.ID, e.Data, e.Stored)
	return func(seq uint64) { scheduler.NotifyLetter(l.To, m, seq) }
}

// readLetter asks the Pusher about an entry, because letters can be stored before their dialect has had a session.
// If the program has wrapped the Pusher, which hides that method, it asks the dialect.
func (s *Server) readLetter(e *inbox.Entry) (l push.Letter, ok bool) {
	reader, ok := s.Push.(push.LetterReader)
	if !ok {
		reader, ok = s.extension(e.To.Realm).(push.LetterReader)
	}
	if !ok {
		return letterOfEntry(e)
	}
	return reader.ReadLetter(e)
}

// letterOfEntry reads a letter without its frame. Until the dialect has had a session, this server stores
// letters under their own IDs.
func letterOfEntry(e *inbox.Entry) (l push.Letter, ok bool) {
	to, toIsKey := e.To.Key()
	from, fromIsKey := e.From.Key()
	isLetter := e.To.Realm == RealmBrep && toIsKey && fromIsKey
	return push.Letter{To: to, From: from, ID: e.ID}, isLetter && !wire.IsQuiet(e.ID)
}

// notifyWhenAppended implements host.Server.Appending.
func (s *Server) notifyWhenAppended(log [32]byte, author push.Key, id [16]byte, frame []byte) (stored func(members iter.Seq[push.Key])) {
	var m *push.Message
	if p := s.host.Push; p != nil && p.Table.Lists(log) {
		m = push.NewMessage(author, id, frame, time.Now())
		m.Log = bytes.Clone(log[:])
	} else if !s.WakeForEntries {
		return nil
	}
	return func(members iter.Seq[push.Key]) {
		if m != nil {
			s.host.Push.NotifyMembers(members, m)
		}
		if s.WakeForEntries {
			for key := range members {
				if key != author {
					s.waker.Appended(KeyAddress(key))
				}
			}
		}
	}
}
