package store

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// The value of each record is 01 ‖ JSON. Processes that share a Store cannot update a record atomically, so every
// fact about a link has its own:
//
//	'l' ‖ link id 8                    invite.Terms
//	'l' ‖ link id 8 ‖ earlier epoch    the later epoch of a departure
//	'l' ‖ link id 8 ‖ key 32           invite.Applicant
//	'j' ‖ owner 32 ‖ group id 16       invite.Join
const (
	invitationVersion = 1
	linkKeySize       = 1 + 8
)

// Invitations holds the links that the client has made, and its requests to join. Nothing is cached, so
// another process may add to them.
type Invitations struct{ *encryptedBucket }

// Invitations returns the bucket of invitations.
func (s *Store) Invitations() (*Invitations, error) {
	b, err := s.encryptedBucket(InvitationsBucket)
	return &Invitations{b}, err
}

func linkKey(s invite.Secret) string {
	id := s.ID()
	return "l" + string(id[:])
}

func joinKey(owner crypto.PublicKey, id crypto.GroupID) string {
	return "j" + string(owner[:]) + string(id[:])
}

func (s *Invitations) write(ctx context.Context, key string, record any) error {
	b, err := json.Marshal(record)
	if err != nil {
		return wrap(err)
	}
	return s.put(ctx, key, append([]byte{invitationVersion}, b...))
}

// each calls f for the records whose keys have a prefix. f returns the result of decode, if it calls that.
func (s *Invitations) each(ctx context.Context, prefix string, f func(key string, decode func(into any) bool) bool) error {
	for item, err := range s.plain.state.Range(ctx, s.plain.name, prefix) {
		if err != nil || !strings.HasPrefix(item.Key, prefix) {
			return wrap(err)
		}
		if !f(item.Key, func(into any) bool {
			b, err := s.vault.Open(s.location(item.Key), item.Value)
			return err == nil && len(b) > 0 && b[0] == invitationVersion && json.Unmarshal(b[1:], into) == nil
		}) {
			s.Report(ErrRecord)
		}
	}
	return nil
}

// Offers returns all links.
func (s *Invitations) Offers(ctx context.Context) ([]*invite.Offer, error) { return s.offers(ctx, "l") }

// Offer returns the link with a secret, or nil.
func (s *Invitations) Offer(ctx context.Context, secret invite.Secret) (*invite.Offer, error) {
	if _, ok, err := s.plain.state.Get(ctx, s.plain.name, linkKey(secret)); !ok {
		return nil, wrap(err)
	}
	found, err := s.offers(ctx, linkKey(secret))
	if err != nil || len(found) == 0 || found[0].Secret != secret {
		return nil, err
	}
	return found[0], nil
}

// offers leaves out a link of which any record is unreadable, since that might be one of its uses.
func (s *Invitations) offers(ctx context.Context, prefix string) (all []*invite.Offer, err error) {
	var o *invite.Offer
	var current string // the key of o
	err = s.each(ctx, prefix, func(key string, decode func(any) bool) (ok bool) {
		switch rest, isPart := strings.CutPrefix(key, current); {
		case len(key) == linkKeySize:
			o = invite.NewOffer(invite.Terms{})
			all, current, ok = append(all, o), key, decode(&o.Terms)
		case o == nil || !isPart:
			return true
		case len(rest) == 4:
			var to uint32
			ok = decode(&to)
			o.Departures[binary.BigEndian.Uint32([]byte(rest))] = to
		case len(rest) == 32:
			var a invite.Applicant
			ok = decode(&a)
			o.Applicants[crypto.PublicKey([]byte(rest))] = a
		}
		if !ok {
			all, o = all[:len(all)-1], nil
		}
		return ok
	})
	return all, err
}

// PutTerms writes a link.
func (s *Invitations) PutTerms(ctx context.Context, t *invite.Terms) error {
	return s.write(ctx, linkKey(t.Secret), t)
}

// PutDeparture records that a link outlasts an epoch.
func (s *Invitations) PutDeparture(ctx context.Context, o *invite.Offer, from, to uint32) error {
	return s.write(ctx, linkKey(o.Secret)+string(binary.BigEndian.AppendUint32(nil, from)), to)
}

// PutApplicant writes what is known of a key that has presented a link.
func (s *Invitations) PutApplicant(ctx context.Context, o *invite.Offer, key crypto.PublicKey, a invite.Applicant) error {
	return s.write(ctx, linkKey(o.Secret)+string(key[:]), a)
}

// Forget deletes a link with all its records, and reports the errors.
func (s *Invitations) Forget(ctx context.Context, o *invite.Offer) {
	var keys []string
	if s.each(ctx, linkKey(o.Secret), func(key string, _ func(any) bool) bool { keys = append(keys, key); return true }) == nil && len(keys) > 0 {
		s.plain.tryDelete(ctx, keys[1:]...)
		s.plain.tryDelete(ctx, keys[0]) // last, so that the others are found again after a crash
	}
}

// Joins returns the client's requests to join.
func (s *Invitations) Joins(ctx context.Context) ([]*invite.Join, error) { return s.joins(ctx, "j") }

// Join returns the request for a group, or nil.
func (s *Invitations) Join(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID) (*invite.Join, error) {
	found, err := s.joins(ctx, joinKey(owner, id))
	if len(found) == 0 {
		return nil, err
	}
	return found[0], err
}

func (s *Invitations) joins(ctx context.Context, prefix string) (all []*invite.Join, err error) {
	err = s.each(ctx, prefix, func(_ string, decode func(any) bool) bool {
		j := new(invite.Join)
		ok := decode(j)
		if ok {
			all = append(all, j)
		}
		return ok
	})
	return all, err
}

// PutJoin writes a request, in place of any other for its group.
func (s *Invitations) PutJoin(ctx context.Context, j *invite.Join) error {
	return s.write(ctx, joinKey(j.Link.Owner, j.Link.Group), j)
}

// DeleteJoin forgets the request for a group.
func (s *Invitations) DeleteJoin(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID) error {
	return s.delete(ctx, joinKey(owner, id))
}
