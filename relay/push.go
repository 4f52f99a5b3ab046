package relay

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

// A Pusher sends Web Push notifications for a [Server]. Only package webpush can make one.
type Pusher = push.Sender

var errNoPushPolicy = errors.New("relay: with Server.Push and Server.Authenticate, set Policy.Push too; " +
	"otherwise users who are no longer admitted would still get pushes")

func (s *Server) buildPush() {
	if s.Push == nil || s.Inbox == nil {
		return
	}
	if s.Authenticate != nil && s.Policy.Push == nil {
		s.refuseToServe(errNoPushPolicy)
		return
	}
	if w, ok := s.Push.(push.Warner); ok && w.Warning() != "" {
		s.log.Warn(w.Warning())
	}
	s.host.Push = push.NewScheduler(push.Config{
		Table: push.NewTable(s.State, s.limits.PushBytes, s.log), Sender: s.Push,
		Allows: s.allowsPush, Read: s.readForPush,
		Forward: func(to push.Key, device push.Device, m *push.Message, count int) bool {
			parts, _ := s.clusterParts()
			return parts != nil && parts.Pushes.Forward(KeyAddress(to), device, m, count)
		},
		ReadsElsewhere: func(key push.Key) bool {
			parts, _ := s.clusterParts()
			return parts != nil && parts.Pushes.ReadsElsewhere(KeyAddress(key))
		},
	})
}

// allowsPush implements push.Config.Allows.
func (s *Server) allowsPush(ctx context.Context, to push.Key, a *push.Admission, m *push.Message) (bool, error) {
	bans := s.admission.Bans()
	if err := bans.Err(); err != nil {
		return false, fmt.Errorf("the bans cannot be read: %w", err)
	}
	info := PushInfo{To: KeyAddress(to)}
	// A guest may have been moved away from the token of its last login, so checkPush looks at its present one.
	isGuest := a != nil && a.Basis == guestBasis && s.Authenticate != nil
	if bans.HasAddress(info.To) || a != nil && !isGuest && bans.HasPermit(a.Subject, a.TokenID) {
		return false, nil
	}
	if a != nil {
		info.Permit = &Permit{Subject: a.Subject, TokenID: a.TokenID, Basis: a.Basis}
		info.WasPublic = a.Public
	}
	if m.Log != nil {
		info.Log = Address{Realm: RealmLog, Name: string(m.Log)}
	}
	var r *Refusal
	if isGuest {
		r = consult(ctx, s, "brep", hookSponsor, s.guests.checkPush, info)
	}
	if r == nil {
		r = consult(ctx, s, "brep", hookPush, s.Policy.Push, info)
	}
	switch {
	case r == nil:
	case isRejection(r):
		return false, nil
	default:
		return false, fmt.Errorf("the policy has failed: %w", r)
	}
	if keeper, ok := s.extension(RealmLog).(host.Keeper); ok && m.Log != nil {
		return keeper.MayRead(ctx, [32]byte(m.Log), to)
	}
	return true, nil
}

// readForPush implements push.Config.Read.
func (s *Server) readForPush(ctx context.Context, to push.Key, m *push.Message) (*inbox.Entry, error) {
	address := KeyAddress(to)
	if m.Log != nil {
		address = Address{Realm: RealmLog, Name: string(m.Log)}
	}
	for e, err := range s.Inbox.Entries(ctx, address, m.Seq) {
		if err != nil || e.Seq != m.Seq {
			return nil, err
		}
		return e, nil
	}
	return nil, nil
}

// Admission implements host.Conn.
func (c hostConn) Admission() push.Admission {
	permit := c.auth.current()
	mayRead, _ := c.Permissions()
	return push.Admission{
		Subject: permit.Subject, TokenID: permit.TokenID, Basis: permit.Basis, Public: c.auth == nil, NoLogs: !mayRead,
	}
}

// AnnounceDevice implements host.Conn.
func (c hostConn) AnnounceDevice(device push.Device) error {
	return c.server.backend.claims.setDevice(c.port(), device)
}

func (e *clusterEvents) NotifyPush(to push.Key, device push.Device, m *push.Message, count int) {
	if e.host.Push != nil {
		e.host.Push.NotifyForwarded(to, device, m, count)
	}
}

// pushWhenStored implements delivery.Config.Storing. Letters to a connected key are stored too, if it does not acknowledge them.
func (s *Server) pushWhenStored(e *inbox.Entry, source netip.Prefix) (stored func(seq uint64)) {
	scheduler := s.host.Push
	if scheduler == nil {
		return nil
	}
	l, ok := s.readLetter(e)
	if !ok || !scheduler.Wants(l.To, l.From) {
		return nil
	}
	m := &push.Message{From: l.From, ID: l.ID, Accepted: e.Stored}
	if source.IsValid() {
		m.Source = maphash.Comparable(sourceSeed, source)
	}
	return func(seq uint64) {
		m.Seq = seq
		scheduler.NotifyLetter(l.To, m)
	}
}

var sourceSeed = maphash.MakeSeed()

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
func (s *Server) notifyWhenAppended(
	log [32]byte, author push.Key, id [16]byte, isDeviceLog bool,
) (stored func(uint64, iter.Seq[push.Key])) {
	var m *push.Message
	if p := s.host.Push; p != nil && (isDeviceLog || p.Table.Lists(log)) {
		group := binary.BigEndian.Uint64(log[:]) // the id of a log begins with the address of its group
		m = &push.Message{From: author, ID: id, Log: bytes.Clone(log[:]), Source: group, Accepted: time.Now()}
	} else if !s.WakeForEntries {
		return nil
	}
	return func(seq uint64, members iter.Seq[push.Key]) {
		if m != nil {
			m.Seq = seq
			if isDeviceLog {
				s.host.Push.NotifyDevices(m)
			} else {
				s.host.Push.NotifyMembers(members, m)
			}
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
