package invite

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// This file has the format of the record in which an identity's devices share its links (spec invitations.md,
// "Several devices").

// RecordName is the name of that record.
const RecordName = "links"

const (
	recordVersion = 1
	countSize     = 2
	applicantSize = 32 + 4 + 1 + 8 + 8 + 8 + 1 // without the name
)

// The flags of an applicant.
const (
	flagWaiting = 1 << iota
	flagCounted
	flagDeclined
)

// ErrRecord is the error of DecodeRecord.
var ErrRecord = errors.New("client: the identity's record of links was written by a newer version of sotto; update this program")

// An entry is a link that has been chosen for the record.
type entry struct {
	*Offer
	keys []crypto.PublicKey // of the applicants that have been chosen
}

// EncodeRecord returns a record of at most size bytes, and sets each offer's Shared to whether it is in there. Links have
// precedence over applicants, whose uses are counted even if they are left out.
func EncodeRecord(offers []*Offer, size int, now time.Time) []byte {
	entries, room := chooseLinks(offers, size-1, now)
	if len(entries) == 0 {
		return nil
	}
	chooseApplicants(entries, room)
	b := []byte{recordVersion}
	for _, e := range entries {
		b = appendOffer(b, e.Offer)
		b = binary.BigEndian.AppendUint16(b, uint16(len(e.keys)))
		slices.SortFunc(e.keys, compareKeys)
		for _, key := range e.keys {
			b = appendApplicant(b, key, e.Applicants[key])
		}
	}
	return b
}

// chooseLinks returns the links that fit, in the order of their secrets, and the room that is left.
func chooseLinks(offers []*Offer, room int, now time.Time) ([]*entry, int) {
	offers = slices.SortedFunc(slices.Values(offers), func(a, b *Offer) int {
		return cmp.Or(cmp.Compare(a.rank(now), b.rank(now)), cmp.Compare(b.Expires, a.Expires), compareSecrets(a, b))
	})
	var entries []*entry
	for _, o := range offers {
		size := len(appendOffer(nil, o)) + countSize
		o.Shared = size <= room && !o.IsForgotten(now)
		if o.Shared {
			entries = append(entries, &entry{Offer: o})
			room -= size
		}
	}
	slices.SortFunc(entries, func(a, b *entry) int { return compareSecrets(a.Offer, b.Offer) })
	return entries, room
}

// rank keeps a new link from displacing one that can still admit a key, since devices would then count its uses apart.
func (o *Offer) rank(now time.Time) int {
	isOpen := !now.After(o.Expiry().Add(MaxDelay))
	for _, a := range o.Applicants {
		isOpen = isOpen || a.Waiting
	}
	switch {
	case !isOpen:
		return 2
	case !o.Shared:
		return 1
	}
	return 0
}

// chooseApplicants fills the keys of the entries.
func chooseApplicants(entries []*entry, room int) {
	type candidate struct {
		Applicant
		key   crypto.PublicKey
		entry *entry
	}
	var candidates []candidate
	for _, e := range entries {
		for key, a := range e.Applicants {
			candidates = append(candidates, candidate{a, key, e})
		}
	}
	slices.SortFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(millisOf(b.Asked), millisOf(a.Asked)),
			compareSecrets(a.entry.Offer, b.entry.Offer), compareKeys(a.key, b.key))
	})
	for _, c := range candidates {
		size := applicantSize + len(c.Name)
		if size <= room {
			c.entry.keys = append(c.entry.keys, c.key)
			room -= size
		}
	}
}

func (a Applicant) rank() int {
	switch {
	case a.Declined:
		return 0
	case a.Waiting:
		return 1
	}
	return 2
}

func compareSecrets(a, b *Offer) int        { return bytes.Compare(a.Secret[:], b.Secret[:]) }
func compareKeys(a, b crypto.PublicKey) int { return bytes.Compare(a[:], b[:]) }

func appendOffer(b []byte, o *Offer) []byte {
	for _, field := range [][]byte{o.encode(), []byte(o.Page)} {
		b = binary.BigEndian.AppendUint16(b, uint16(len(field)))
		b = append(b, field...)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(o.Uses))
	b = binary.BigEndian.AppendUint16(b, uint16(o.Used()))
	b = binary.BigEndian.AppendUint32(b, o.Epoch)
	b = binary.BigEndian.AppendUint32(b, o.LastEpoch())
	b = binary.BigEndian.AppendUint32(b, o.Admins)
	return append(b, flagIf(o.Revoked, 1))
}

func appendApplicant(b []byte, key crypto.PublicKey, a Applicant) []byte {
	b = append(b, key[:]...)
	b = binary.BigEndian.AppendUint32(b, a.Revision)
	b = append(b, flagIf(a.Waiting, flagWaiting)|flagIf(a.Counted, flagCounted)|flagIf(a.Declined, flagDeclined))
	b = binary.BigEndian.AppendUint64(b, millisOf(a.Asked))
	b = binary.BigEndian.AppendUint64(b, millisOf(a.Rested))
	b = append(b, a.Nonce[:]...)
	b = append(b, byte(len(a.Name)))
	return append(b, a.Name...)
}

func flagIf(isSet bool, flag byte) byte {
	if isSet {
		return flag
	}
	return 0
}

func millisOf(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// DecodeRecord returns the links in a record, which may be empty. They are marked as Copied and Shared.
func DecodeRecord(b []byte) (offers []*Offer, _ error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := &reader{fields.Reader{Rest: b[1:], Failed: b[0] != recordVersion}}
	for len(r.Rest) > 0 && !r.Failed {
		offers = append(offers, r.offer())
	}
	if r.Failed {
		return nil, ErrRecord
	}
	return offers, nil
}

// A reader takes the fields of a record.
type reader struct{ fields.Reader }

func (r *reader) time() time.Time {
	millis := int64(r.Uint64())
	if millis <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(millis)
}

func (r *reader) offer() *Offer {
	link := decodeLink(r.Next(int(r.Uint16())))
	if link == nil {
		r.Failed = true
		return nil
	}
	o := NewOffer(Terms{Link: *link, Copied: true})
	o.Shared = true
	o.Page = string(r.Next(int(r.Uint16())))
	o.Uses = int(r.Uint16())
	o.Taken = int(r.Uint16())
	o.Epoch = r.Uint32()
	o.Departures[o.Epoch] = r.Uint32()
	o.Admins = r.Uint32()
	o.Revoked = r.Uint8() != 0
	for n := r.Uint16(); n > 0 && !r.Failed; n-- {
		key := crypto.PublicKey(r.Next(32))
		o.Applicants[key] = r.applicant()
	}
	return o
}

func (r *reader) applicant() (a Applicant) {
	a.Revision = r.Uint32()
	flags := r.Uint8()
	a.Waiting = flags&flagWaiting != 0
	a.Counted = flags&flagCounted != 0
	a.Declined = flags&flagDeclined != 0
	a.Asked = r.time()
	a.Rested = r.time()
	a.Nonce = Nonce(r.Next(len(a.Nonce)))
	a.Name = string(r.Next(int(r.Uint8())))
	return a
}
