package groupdriver

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// maxFetches is how many rosters are fetched at a time.
const maxFetches = 8

// ErrRelayRoster is wrapped by the error of a Fetch whose reply is invalid.
var ErrRelayRoster = errors.New("client: the relay sent an invalid roster")

// A RosterService performs the effects that make, fetch and submit rosters. It is safe for concurrent use.
type RosterService struct {
	cfg   *Config
	clock *Clock
	cards *lastingCards
	slots Lock // one for each fetch

	// needsFrame is called with a new roster of a group that the client uses, if the client's frame in the roster's
	// key block is not sealed to the client's lasting card.
	needsFrame func(*roster.Roster)
}

// Fetch performs that effect.
func (s *RosterService) Fetch(conn *exchange.Conn, address logs.Group, f groups.Fetch) groups.Fetched {
	fetched, _ := s.fetch(conn, address, f)
	return fetched
}

// fetch is Fetch, and also returns the bytes that it has cost.
func (s *RosterService) fetch(conn *exchange.Conn, address logs.Group, f groups.Fetch) (fetched groups.Fetched, cost int) {
	release, err := s.slots.Acquire(conn.Context)
	if err != nil {
		return groups.Fetched{Err: exchange.ErrDisconnected}, 0
	}
	defer release()
	read := logs.Read{Log: address.Roster(), Mode: logs.Part}
	if f.Whole {
		read.Mode = logs.Follow
	} else if f.Invitation {
		read.Mode = logs.Invitation
	}
	if f.Have != nil {
		read.After = logs.Anchor{Seq: uint64(f.Have.Epoch), ID: f.Have.ID}
	} else if f.Joined {
		read.After.ID[0] = 1 // any but zero counts as use of the group
	}
	reply, err := callRelay(conn, newFrame(frame.TypeRead, read.Append(nil)))
	if err != nil {
		return groups.Fetched{Err: err}, 0
	}
	cost = fetchOverhead
	for _, e := range reply.Entries {
		cost += len(e.Frame)
	}
	fetched = s.open(conn, address, f, reply)
	if r := fetched.Roster; r != nil && r.IsAdmin(s.cfg.Identity.Public()) {
		fetched.Left, fetched.Err = s.whoHasLeft(conn, r, f.Adding)
		fetched.Framed = whoHasFrame(r, f.Adding)
	}
	if reply.Flags&logs.Moved != 0 && fetched.Roster != nil && fetched.Err == nil && !f.Invitation {
		fetched.Forward, fetched.Err = s.fetchMove(conn, address)
	}
	return fetched, cost
}

// whoHasLeft asks the relay which of some keys have left a group, although its roster lists them.
func (s *RosterService) whoHasLeft(conn *exchange.Conn, r *roster.Roster, keys []crypto.PublicKey) ([]crypto.PublicKey, error) {
	var left []crypto.PublicKey
	var mu sync.Mutex
	listed := slices.DeleteFunc(slices.Clone(keys), func(k crypto.PublicKey) bool { return !r.Has(k) || k == r.Admins.Owner })
	failures := forEachMember(listed, func(k crypto.PublicKey) error {
		answer, err := s.cfg.Requests.Do(conn.Context, logs.HasLeftRequest(r.Address(), k))
		if err != nil {
			return err
		}
		hasLeft, err := logs.DecodeHasLeft(answer.Payload)
		if hasLeft {
			mu.Lock()
			defer mu.Unlock()
			left = append(left, k)
		}
		return err
	})
	switch {
	case len(failures) == 0:
		return left, nil
	case conn.Context.Err() != nil:
		return nil, exchange.ErrDisconnected
	}
	return nil, fmt.Errorf("client: asking the relay whether a member has left: %w", failures[0].Err)
}

// whoHasFrame returns those of keys that can open their frame in r's key block with their identity alone. A frame
// that is sealed to an ordinary card does not count, since the card's keys may have been lost.
func whoHasFrame(r *roster.Roster, keys []crypto.PublicKey) []crypto.PublicKey {
	if len(keys) == 0 {
		return nil
	}
	block, err := roster.ParseKeyBlock(r.KeyBlock)
	if err != nil {
		return nil
	}
	id := r.FrameID()
	return slices.DeleteFunc(slices.Clone(keys), func(k crypto.PublicKey) bool {
		encoded := block.Frames[k]
		return !r.Has(k) || !vouches(encoded, r, id) || !roster.IsLasting(encoded) && !needsNoCard(encoded)
	})
}

// needsNoCard reports whether a frame is sealed to the key derived from its recipient's identity.
func needsNoCard(encoded []byte) bool {
	f, err := frame.DecodeBrep(encoded)
	if err != nil {
		return false
	}
	sealed, err := frame.DecodeSealed(f.Payload)
	return err == nil && sealed.KeyID == [8]byte{}
}

// leave tells the relay that the client has left a group. If that fails, the next login repeats it.
func (s *RosterService) leave(conn *exchange.Conn, address logs.Group, epoch uint32) {
	_, err := s.cfg.Requests.Do(conn.Context, logs.LeaveRequest(address, epoch))
	if err != nil {
		s.cfg.Logger.Debug("client: the relay has not recorded that a group was left", "err", err) // it may have no roster
	}
}

// open verifies the reply to a Fetch, and takes the keys from it.
func (s *RosterService) open(conn *exchange.Conn, address logs.Group, f groups.Fetch, reply *logs.Reply) groups.Fetched {
	switch {
	case reply.Code == frame.CodeNotInRoom:
		return groups.Fetched{}
	case reply.Code != 0:
		return groups.Fetched{Err: s.cfg.Client.Refusal(reply.Code, reply.Reason)}
	case len(reply.Entries) == 0 && f.Have != nil && f.Whole:
		return s.openBlock(f.Have, f.Candidates)
	case len(reply.Entries) == 0:
		return groups.Fetched{Roster: f.Have}
	}
	r, part, err := parseRosterFrame(reply.Entries[0].Frame, f.Whole)
	if err == nil {
		err = r.CheckEpoch(s.clock.latest())
	}
	switch {
	case err != nil:
		return groups.Fetched{Err: fmt.Errorf("%w: %w", ErrRelayRoster, err)}
	case r.Relay != conn.Relay && f.Have == nil: // the relay has changed its identity
		return groups.Fetched{}
	case r.Address() != address || r.Relay != conn.Relay || f.Whole && len(r.KeyBlock) == 0 || !r.Has(s.cfg.Identity.Public()):
		return groups.Fetched{Err: ErrRelayRoster}
	}
	if f.Joined && !s.hasLastingFrame(r, part) {
		s.needsFrame(r)
	}
	if f.Whole {
		return s.openBlock(r, f.Candidates)
	}
	return s.openPart(r, part)
}

// hasLastingFrame looks at the client's frame in a part of the key block of r, or if that is nil, in the whole block.
func (s *RosterService) hasLastingFrame(r *roster.Roster, block *roster.KeyBlock) bool {
	if block == nil {
		block, _ = roster.ParseKeyBlock(r.KeyBlock)
	}
	return block != nil && roster.IsLasting(block.Frames[s.cfg.Identity.Public()])
}

func parseRosterFrame(encoded []byte, whole bool) (r *roster.Roster, part *roster.KeyBlock, err error) {
	f, err := frame.DecodeBrep(encoded)
	switch {
	case err != nil || f.Type != frame.TypeRoster || len(f.Payload) == 0:
		return nil, nil, roster.ErrMalformed
	case whole:
		r, err = roster.Parse(f.Payload[1:])
		return r, nil, err
	}
	return roster.ParsePart(f.Payload[1:])
}

// openBlock looks for the key that opens the whole block of r, which the roster's signature covers.
func (s *RosterService) openBlock(r *roster.Roster, candidates []*crypto.GroupKey) groups.Fetched {
	found := groups.Fetched{Roster: r}
	block, err := roster.ParseKeyBlock(r.KeyBlock)
	opens := func(key *crypto.GroupKey) bool {
		if key != nil && key.ID() == r.Admins.Group && key.Epoch() == r.Epoch {
			if logKeys, err := block.Open(r.Address(), key); err == nil {
				found.Key, found.LogKeys, found.Complete = key, logKeys, true
			}
		}
		return found.Complete
	}
	if err == nil && !slices.ContainsFunc(candidates, opens) {
		opens(s.openFrame(block.Frames[s.cfg.Identity.Public()]))
	}
	if !found.Complete {
		found.Withheld = err != nil || len(block.Frames) == 0 || len(block.Frames) == 1 && block.Frames[r.Signer] != nil
	}
	return found
}

// openPart takes the key from a part of a key block, if its frame vouches for it.
func (s *RosterService) openPart(r *roster.Roster, part *roster.KeyBlock) groups.Fetched {
	encoded := part.Frames[s.cfg.Identity.Public()]
	if !vouches(encoded, r, r.FrameID()) {
		return groups.Fetched{Roster: r}
	}
	key := s.openFrame(encoded)
	if key == nil || key.ID() != r.Admins.Group || key.Epoch() != r.Epoch {
		return groups.Fetched{Roster: r}
	}
	if logKeys, err := part.Open(r.Address(), key); err == nil {
		return groups.Fetched{Roster: r, Key: key, LogKeys: logKeys, Complete: true}
	}
	return groups.Fetched{Roster: r, Key: key, LogKeys: logKeyOf(key)}
}

// vouches reports whether a frame of a key block claims to be by the owner or an admin of r, and for its members.
func vouches(encoded []byte, r *roster.Roster, id [16]byte) bool {
	f, err := frame.DecodeBrep(encoded)
	return err == nil && r.IsAdmin(f.Sender) && f.ID == id
}

// openFrame verifies a frame of a key block, and returns its group key, or nil.
func (s *RosterService) openFrame(encoded []byte) *crypto.GroupKey {
	f, err := frame.DecodeBrep(encoded)
	if err != nil {
		return nil
	}
	var content crypto.Content
	if roster.IsLasting(encoded) {
		content, err = crypto.OpenSealed(f.Sender, f.ID, &f.Signature, f.Payload, s.cards.key)
	} else {
		var opened e2ee.Opened
		opened, err = s.cfg.Keys.Open(&f, time.Time{})
		content = opened.Content
	}
	if err != nil || content.Type != roster.ContentType {
		return nil
	}
	key, _ := crypto.ParseGroupKey(content.Data)
	return key
}

func logKeyOf(key *crypto.GroupKey) roster.LogKeys {
	return roster.LogKeys{{Epoch: key.Epoch(), Key: roster.DeriveLogKey(key)}}
}

// Sign performs that effect. conn may be nil.
func (s *RosterService) Sign(ctx context.Context, conn *exchange.Conn, e groups.Sign) (signed groups.Signed) {
	r := e.Draft
	if signed.Key = e.Key; e.Key == nil {
		secret := make([]byte, 32)
		_, _ = rand.Read(secret) // never fails
		if signed.Key, signed.Err = crypto.ParseGroupKey(append(binary.BigEndian.AppendUint32(slices.Clone(r.Admins.Group[:]), r.Epoch), secret...)); signed.Err != nil {
			return signed
		}
	}
	if signed.LogKeys = logKeyOf(signed.Key); len(r.Members) > roster.MaxMembers {
		return signed
	}
	if e.Base == nil || e.Base.Admins.Serial != r.Admins.Serial {
		r.Admins = roster.SignAdmins(s.cfg.Identity, r.Admins.Group, r.Admins.Serial, r.Admins.Keys)
	}
	if r.IsHosted() {
		signed.Err = s.cfg.Requests.Retry.Do(ctx, new(retry.Outage), nil, func() (err error) {
			r.KeyBlock, signed.Unsealed, err = s.sealBlock(ctx, conn, &r, signed.Key, e)
			return err
		})
	}
	if signed.Err == nil {
		signed.Roster, signed.Err = roster.Sign(s.cfg.Identity, r)
	}
	return signed
}

// sealBlock returns the key block of r, and the members that have no frame in it because they have no usable card. It
// fails if a lookup fails. It also fails if the client itself gets no frame, since a crash could then lose the key.
func (s *RosterService) sealBlock(ctx context.Context, conn *exchange.Conn, r *roster.Roster, key *crypto.GroupKey, e groups.Sign) (
	_ []byte, unsealed []groups.Failure, fatal error,
) {
	block, self, id := roster.NewKeyBlock(r.Address(), key, e.LogKeys), s.cfg.Identity.Public(), r.FrameID()
	var reusable map[crypto.PublicKey][]byte
	if e.Key != nil && e.Base != nil {
		if old, err := roster.ParseKeyBlock(e.Base.KeyBlock); err == nil {
			reusable = old.Frames
		}
	}
	var stale, ordinary []crypto.PublicKey // the latter get a new frame only if a lasting card is at hand
	for _, to := range recipientsOf(r) {
		encoded := reusable[to]
		if encoded != nil {
			block.Frames[to] = encoded
		}
		if slices.Contains(e.Renew, to) || reusable == nil || encoded != nil && !vouches(encoded, r, id) {
			stale = append(stale, to)
		} else if !roster.IsLasting(encoded) {
			ordinary = append(ordinary, to)
		}
	}
	cards, err := s.cards.find(ctx, conn, stale)
	if err != nil {
		return nil, nil, err
	}
	for to, card := range s.cards.known(ctx, ordinary) {
		cards[to], stale = card, append(stale, to)
	}
	var mu sync.Mutex
	unsealed = forEachMember(stale, func(to crypto.PublicKey) (err error) {
		if slices.Contains(e.Renew, to) {
			s.cfg.Sealer.Contacts.Expire(ctx, to)
		}
		f := frame.Brep{ID: id, Sender: self}
		if cards[to] != nil {
			err = s.cfg.Sealer.SealToLastingCard(&f, cards[to], roster.Content(key, nil))
		} else {
			_, err = s.cfg.Sealer.Protect(e2ee.Quietly(ctx), &f, to, roster.Content(key, nil), false)
		}
		isLeftOut := err != nil && to != self && lacksCard(to, err)
		if isLeftOut { // the member asks the others for the key
			s.cfg.Client.NotTold(to, err)
			return dispensableError{err}
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil && f.Type == frame.TypeSealed {
			block.Frames[to] = f.Append(nil)
		}
		if err != nil {
			fatal = fmt.Errorf("client: sealing the group's key to %v: %w", to, err)
		}
		return nil
	})
	return block.Encode(), unsealed, fatal
}

// lacksCard reports whether err, an error from sealing, means that the member has no key to seal to. Any other error
// says nothing about the member.
func lacksCard(member crypto.PublicKey, err error) bool {
	return e2ee.IsCardError(err) || errors.Is(err, e2ee.ErrNoCard) || member.Check() != nil
}

// recipientsOf returns the owner and the members of r.
func recipientsOf(r *roster.Roster) []crypto.PublicKey {
	recipients := []crypto.PublicKey{r.Admins.Owner}
	for _, m := range r.Members {
		recipients = append(recipients, m.Key)
	}
	return recipients
}

// Submit performs that effect.
func (s *RosterService) Submit(conn *exchange.Conn, e groups.Submit) error {
	f := newFrame(frame.TypeRoster, slices.Concat([]byte{0}, e.Roster.Encoded, e.Roster.KeyBlock))
	if e.Repair {
		f.Payload[0] = 1
	}
	if e.Basis != 0 {
		f.Flags = logs.FlagBased
		binary.BigEndian.PutUint32(f.ID[:], e.Basis)
	}
	reply, err := callRelay(conn, f)
	switch {
	case err != nil || reply.Code == 0:
		return err
	case reply.Code == frame.CodeExpired || reply.Code == frame.CodeNotInRoom:
		return groups.ErrOutrun
	case reply.Flags&logs.Moved != 0: // the next comparison fetches the move
		return groups.ErrOutrun
	}
	return s.cfg.Client.Refusal(reply.Code, reply.Reason)
}

func newFrame(t frame.Type, payload []byte) *frame.Brep {
	f := &frame.Brep{Type: t, Payload: payload}
	_, _ = rand.Read(f.ID[:]) // never fails
	return f
}

// callRelay sends a frame and waits for the reply, which may be a refusal.
func callRelay(conn *exchange.Conn, f *frame.Brep) (*logs.Reply, error) {
	reply, err := conn.Call(conn.Context, f)
	if err != nil && conn.Context.Err() != nil {
		return nil, exchange.ErrDisconnected
	}
	return reply, err
}
