package transfer

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// MaxInFlight is how many parts, of all files together, may lack a receipt from the relay. Other
// messages then wait behind at most 2 MiB of them.
const MaxInFlight = 8

// A Source is a file to send. It has the fields of client.FileSource.
type Source struct {
	Name       string
	Size       int64
	Content    io.ReaderAt
	Transfer   [16]byte
	ReuseParts bool
	Progress   func(done int64)
}

// A sender has the state that outgoing transfers share. It is safe for concurrent use.
type sender struct {
	life    context.Context
	courier Courier
	slots   chan struct{} // holds a token for each part in flight

	mu     sync.Mutex
	active map[key]*feedback
}

func newSender(life context.Context, courier Courier) *sender {
	return &sender{life: life, courier: courier, slots: make(chan struct{}, MaxInFlight), active: make(map[key]*feedback)}
}

// send implements Manager.Send.
func (s *sender) send(ctx context.Context, to crypto.PublicKey, f Source, mayStore bool) (stored bool, err error) {
	u := &upload{
		life: s.life, courier: s.courier, slots: s.slots, to: to, source: f,
		layout: layout{f.Size, min(f.Size, FirstPartSize)}, feedback: newFeedback(),
		results: make(chan partResult), reminded: make(chan struct{}),
	}
	if mayStore {
		u.deposit = new(deposit)
	}
	if err := u.hash(ctx); err != nil {
		return false, err
	}
	k := key{to, f.Transfer}
	if !s.register(k, u.feedback) {
		return false, ErrDuplicate
	}
	defer s.unregister(k)

	ctx, withdraw := context.WithCancel(ctx)
	err = u.run(ctx)
	withdraw()
	u.waiters.Wait()
	if err == nil {
		return u.deposit != nil && u.deposit.complete, nil
	}
	// A receiver that has postponed a stored file keeps its parts until it is told otherwise.
	receiverKnows := !mayStore && (errors.Is(err, ErrRefused) || errors.Is(err, ErrCancelled))
	if s.life.Err() == nil && !receiverKnows && !s.courier.IsLegacyRecipient(err) {
		s.sendCancel(k, u.unreadable)
	}
	return false, err
}

// sendCancel tells the receiver that a transfer is over. It waits up to a second for the relay
// to get the message, since the program may exit next.
func (s *sender) sendCancel(k key, unreadable bool) {
	ctx, stop := context.WithTimeout(s.life, time.Second)
	defer stop()
	if unreadable {
		_, _ = s.courier.SendControl(ctx, Peer{Key: k.peer}, reasonChanged.control(k.id).Content())
	}
	control := filepart.Control{Transfer: k.id, Op: filepart.Cancel}
	sent, err := s.courier.SendControl(ctx, Peer{Key: k.peer}, control.Content())
	if err != nil {
		return // the receiver will time out
	}
	select {
	case <-sent.Settled():
	case <-ctx.Done():
	}
}

// register adds a transfer, and returns false if its key is in use.
func (s *sender) register(k key, f *feedback) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active[k] != nil {
		return false
	}
	s.active[k] = f
	return true
}

func (s *sender) unregister(k key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.active, k)
}

// lookup returns the feedback of a transfer, or nil.
func (s *sender) lookup(k key) *feedback {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active[k]
}

func (s *sender) reconnected() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.active {
		chans.Signal(f.reconnected)
	}
}
