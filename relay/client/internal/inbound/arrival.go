package inbound

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// An Arrival is a letter that the relay has delivered. Once it has been added to a Queue, only that may answer it.
type Arrival struct {
	Letter   any                 // what the application gets
	Token    crypto.ReceiptToken // zero if the letter has none
	Size     int
	Deadline time.Time // may be zero
	Waited   int64     // Waited is the time since which the letter has waited at the relay, in ms by the relay's clock, or zero.

	Session *brepclient.Client // Session is the session that delivered the letter most recently.
	Frame   frame.Brep         // without the payload
	Key     store.SeenKey      // zero if its repeats cannot be recognized
	Kept    bool               // the relay has it until it is acknowledged

	// JobAttempt is the attempt that the relay has announced for a pool's job. It is zero for other letters.
	JobAttempt int

	BeforeAnswer func() // may be nil

	// These are set by Take.
	Attempt int  // JobAttempt for a job, and otherwise how often the letter has been taken
	Late    bool // its deadline has passed

	// Tenure is done once the relay has taken the letter back. It is shared by all letters until then, and nil unless Kept.
	Tenure context.Context

	line     *line // nil unless it is in a Queue
	turn     int64 // Among the next letters of all senders, the one with the lowest turn is taken first.
	queued   time.Time
	taken    bool // it is being handled
	passed   bool // it was skipped, and so is outside the relay's window; see lookahead.go
	returned bool // the relay took it back with the primary role while it was being handled

	// repeats counts the frames in the session's window that were sealed anew under its ID. They are answered together with the
	// letter. An earlier answer would remove the first frame there, so that after a crash the repeat would come instead.
	repeats int
}

// NewArrival returns the arrival of a frame, without its letter.
func NewArrival(s *brepclient.Client, f *frame.Brep, key store.SeenKey) *Arrival {
	a := &Arrival{Session: s, Frame: *f, Key: key, Kept: isKept(s, f)}
	a.Frame.Payload = nil
	return a
}

// isKept reports whether the relay keeps a letter that it has delivered to s until that is acknowledged.
func isKept(s *brepclient.Client, f *frame.Brep) bool {
	return s.Relay().Version > 1 && f.ID != [16]byte{} && f.Flags&frame.FlagEphemeral == 0
}

// Acknowledge tells the relay that a letter has been read.
func (a *Arrival) Acknowledge() {
	a.answer(func(s *brepclient.Client, f *frame.Brep) { s.AckWithToken(f, a.Token) })
}

// Discard deletes a letter at the relay without confirming that it was read.
func (a *Arrival) Discard() { a.answer(AckUnread) }

// Skip leaves a letter at the relay until the next login.
func (a *Arrival) Skip() { a.answer((*brepclient.Client).Skip) }

// Answer tells the relay what has become of a job that is not in a Queue.
func (a *Arrival) Answer(op poolwire.Op, value uint32) {
	if a.BeforeAnswer != nil {
		a.BeforeAnswer()
	}
	a.Session.Work(a.Frame.ID, poolwire.Work{Sender: a.Frame.Sender, Op: op, Value: value})
}

// Leave is like Skip, for a letter that this client will never accept. If the letter is a job, Leave buries it instead.
func (a *Arrival) Leave(reason poolwire.Reason) {
	if a.IsJob() {
		a.Answer(poolwire.Bury, uint32(reason))
	} else {
		a.Skip()
	}
}

// IsJob reports whether the relay keeps the letter for a worker.
func (a *Arrival) IsJob() bool {
	return a.Kept && a.Session.Relay().Features&handshake.FeatureWorker != 0
}

func (a *Arrival) answer(send func(*brepclient.Client, *frame.Brep)) {
	if a.BeforeAnswer != nil {
		a.BeforeAnswer()
	}
	header := &a.Frame
	if a.Kept && header.Flags&frame.FlagEphemeral != 0 { // the relay keeps a repeat of this ephemeral letter
		header = new(a.Frame)
		header.Flags &^= frame.FlagEphemeral
	}
	send(a.Session, header)
	for ; a.repeats > 0; a.repeats-- {
		send(a.Session, header)
	}
}

func (a *Arrival) hasKey() bool { return a.Key != store.SeenKey{} }

// AckUnread acknowledges a frame without signing that it was read.
func AckUnread(s *brepclient.Client, f *frame.Brep) {
	unsigned := *f
	unsigned.Flags &^= frame.FlagReceipt
	s.Ack(&unsigned)
}

// KeyOf returns what the repeats of a frame's letter have in common, or zero if nothing does.
//
// The signature of ENCRYPTED_DATA does not cover the id, which may be missing too; but its ciphertext has a random nonce, so
// that it never is the same again. Any relay can forge DATA or SIGNED_DATA under the id of another message, so their content
// counts too.
func KeyOf(f *frame.Brep) store.SeenKey {
	k := store.SeenKey{Sender: f.Sender, ID: f.ID}
	switch {
	case f.Type == frame.TypeEncryptedData:
		sum := sha256.Sum256(f.Payload)
		copy(k.ID[:], sum[:])
	case f.ID == [16]byte{}:
		return store.SeenKey{}
	case f.Type != frame.TypeSealed:
		k.ID = brepstore.DeriveID(f, f.ID)
	}
	return k
}
