package protocol

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/frame"
)

const (
	secretSize = 32
	tagSize    = 16

	// prefixSize is the part of a record's payload that is associated data.
	prefixSize = frame.ChannelHeaderSize + 4 + 8

	epochLifetime = time.Minute
	epochRecords  = 1 << 22 // half of the limit for AES-GCM in RFC 9001, 6.6
)

// An epoch holds the keys of one direction for a limited time.
type epoch struct {
	number uint32
	aead   cipher.AEAD
	iv     [12]byte
	next   [secretSize]byte // the secret of the next epoch
	buffer [12]byte         // for the nonce, which would otherwise be allocated
}

// newEpoch derives the keys from secret, and erases it.
func newEpoch(number uint32, secret []byte) *epoch {
	var key [32]byte
	e := &epoch{number: number}
	expand(key[:], secret, "sotto channel key")
	expand(e.iv[:], secret, "sotto channel iv")
	expand(e.next[:], secret, "sotto channel update")
	e.aead = must(cipher.NewGCM(must(aes.NewCipher(key[:]))))
	clear(key[:])
	clear(secret)
	return e
}

func expand(dst, secret []byte, info string) {
	b := must(hkdf.Expand(sha256.New, secret, info, len(dst)))
	copy(dst, b)
	clear(b)
}

// must is for calls that fail only if given the wrong sizes.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (e *epoch) successor() *epoch {
	secret := e.next
	return newEpoch(e.number+1, secret[:])
}

// erase overwrites what it can. The expanded AES key is out of reach, and left to the garbage collector.
func (e *epoch) erase() { *e = epoch{} }

func (e *epoch) nonce(record uint64) []byte {
	e.buffer = e.iv
	binary.BigEndian.PutUint64(e.buffer[4:], binary.BigEndian.Uint64(e.iv[4:])^record)
	return e.buffer[:]
}

// A sealer encrypts and numbers the records of one direction.
type sealer struct {
	header frame.Channel
	epoch  *epoch
	since  time.Time // when the epoch began
	first  uint64    // the number of its first record
	last   uint64    // the number of the latest record
}

// update moves to the next epoch if that is due and the peer, which has seen the given record, can
// follow.
func (s *sealer) update(now time.Time, seen uint64) {
	if seen >= s.first && (now.Sub(s.since) >= epochLifetime || s.last-s.first+1 >= epochRecords) {
		old := s.epoch
		s.epoch, s.since, s.first = old.successor(), now, s.last+1
		old.erase()
	}
}

// begin starts the payload of the next record in buf. The caller appends the plaintext and calls seal.
func (s *sealer) begin(buf []byte) []byte {
	s.last++
	buf = s.header.Append(buf[:0])
	buf = binary.BigEndian.AppendUint32(buf, s.epoch.number)
	return binary.BigEndian.AppendUint64(buf, s.last)
}

// seal encrypts in place, if payload has room for the tag.
func (s *sealer) seal(payload []byte) []byte {
	return s.epoch.aead.Seal(payload[:prefixSize], s.epoch.nonce(s.last), payload[prefixSize:], payload[:prefixSize])
}

// An opener decrypts the records of one direction, and rejects replays.
type opener struct {
	epoch *epoch
	seen  uint64 // the highest record number accepted
}

// An opened record is authentic, but has no effect until it is committed.
type opened struct {
	epoch     *epoch
	number    uint64
	plaintext []byte
}

// RecordNumber returns the unauthenticated number in the payload of a RECORD, or 0 if it is too short.
func RecordNumber(payload []byte) uint64 {
	if len(payload) < prefixSize {
		return 0
	}
	return binary.BigEndian.Uint64(payload[prefixSize-8:])
}

// open decrypts payload in place.
func (o *opener) open(payload []byte) (opened, bool) {
	r := opened{epoch: o.epoch, number: RecordNumber(payload)}
	if r.number <= o.seen {
		return opened{}, false
	}
	switch binary.BigEndian.Uint32(payload[frame.ChannelHeaderSize:]) {
	case o.epoch.number:
	case o.epoch.number + 1:
		r.epoch = o.epoch.successor()
	default:
		return opened{}, false
	}
	var err error
	ciphertext := payload[prefixSize:]
	r.plaintext, err = r.epoch.aead.Open(ciphertext[:0], r.epoch.nonce(r.number), ciphertext, payload[:prefixSize])
	return r, err == nil
}

func (o *opener) commit(r opened) {
	if r.epoch != o.epoch {
		o.epoch.erase()
	}
	o.epoch, o.seen = r.epoch, r.number
}
