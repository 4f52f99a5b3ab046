package nats

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
)

// A message has a header, followed by a payload that is sealed with AES-256-GCM:
//
//	version (1 byte) | sender's id (8) | kind (4) | counter (8) | ciphertext | tag (16)
//
// Numbers are big-endian. The header is the additional data, and its last 12 bytes are the nonce.
// Each direction between two members has its own key, and a counter that starts at 1.
const (
	version     = 1
	nonceOffset = 9
	headerSize  = 21
	overhead    = headerSize + 16
)

type kind uint32

const (
	kindPayload   kind = iota // of Member.Send
	kindHello                 // a heartbeat of a node that has not heard the recipient lately
	kindHeartbeat             // a heartbeat of a node that has
)

const subjectPrefix = "sotto."

// A secret is chosen at random for each membership. So subjects and keys differ between clusters
// and never repeat, even if identities and node ids do.
type secret [32]byte

func derive(material []byte, label string, size int) []byte {
	key, err := hkdf.Key(sha256.New, material, nil, "sotto cluster nats v1 "+label, size)
	if err != nil {
		panic(err) // only for sizes that are not used here
	}
	return key
}

func (s *secret) subject() string {
	return subjectPrefix + hex.EncodeToString(derive(s[:], "subject", 16))
}

func newAEAD(from, to *secret) (cipher.AEAD, error) {
	block, err := aes.NewCipher(derive(slices.Concat(from[:], to[:]), "key", 32))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// A link is a member's end of its traffic with one other member.
type link struct {
	self    cluster.NodeID
	subject string // the other member's
	out, in cipher.AEAD

	mu     sync.Mutex // held while publishing, so that messages leave in the order of their counters
	sent   uint64
	buffer []byte

	// Written only by member.onMessage.
	received uint64
	heard    recent // any message has arrived
	working  recent // a heartbeat has confirmed that our messages arrive
}

func newLink(self cluster.NodeID, own, other *secret) (l *link, err error) {
	l = &link{self: self, subject: other.subject()}
	if l.out, err = newAEAD(own, other); err != nil {
		return nil, err
	}
	l.in, err = newAEAD(other, own)
	return l, err
}

// send seals a message and passes it to publish, which must not retain it.
func (l *link) send(k kind, payload []byte, publish func(subject string, message []byte) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent++
	header := append(make([]byte, 0, headerSize), version)
	header = binary.BigEndian.AppendUint64(header, uint64(l.self))
	header = binary.BigEndian.AppendUint32(header, uint32(k))
	header = binary.BigEndian.AppendUint64(header, l.sent)
	l.buffer = l.out.Seal(append(l.buffer[:0], header...), header[nonceOffset:], payload, header)
	return publish(l.subject, l.buffer)
}

// sender returns the node that a message claims to come from.
func sender(message []byte) (cluster.NodeID, bool) {
	if len(message) < overhead || message[0] != version {
		return 0, false
	}
	return cluster.NodeID(binary.BigEndian.Uint64(message[1:])), true
}

// open decrypts a message in place, unless it is forged or not newer than the previous one. sender
// must have accepted it.
func (l *link) open(message []byte) (k kind, payload []byte, ok bool) {
	header, sealed := message[:headerSize], message[headerSize:]
	counter := binary.BigEndian.Uint64(header[nonceOffset+4:])
	if counter <= l.received {
		return 0, nil, false
	}
	payload, err := l.in.Open(sealed[:0], header[nonceOffset:], sealed, header)
	if err != nil {
		return 0, nil, false
	}
	l.received = counter
	return kind(binary.BigEndian.Uint32(header[nonceOffset:])), payload, true
}

// A recent remembers for heartbeatTimeout that something has happened. It is safe for concurrent use.
type recent struct{ at atomic.Pointer[time.Time] }

func (r *recent) mark()  { r.at.Store(new(time.Now())) }
func (r *recent) clear() { r.at.Store(nil) }

func (r *recent) holds() bool {
	at := r.at.Load()
	return at != nil && time.Since(*at) < heartbeatTimeout
}
