package brep

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay"
)

const (
	asLetter  = frame.FlagReceipt | frame.FlagStore
	asControl = frame.FlagReceipt
)

// A heldStore keeps its puts pending until the test decides them.
type heldStore struct {
	inbox.Store

	mu   sync.Mutex
	puts []func(failure error)
}

func (s *heldStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	own := *e
	own.Data = bytes.Clone(e.Data)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.puts = append(s.puts, func(failure error) {
		if failure != nil {
			done(inbox.Result{Err: failure})
			return
		}
		s.Store.Put(ctx, &own, q, done)
	})
}

// decide fails the pending put with index i, or passes it on if failure is nil.
func (s *heldStore) decide(i int, failure error) {
	synctest.Wait()
	s.mu.Lock()
	put := s.puts[i]
	s.mu.Unlock()
	put(failure)
}

func withHeldStore(r *rig) { r.server.Inbox = &heldStore{Store: inbox.NewMemory(nil)} }

func limitInbox(r *rig, l relay.DialectLimits) {
	r.server.Limits.Dialects = map[string]relay.DialectLimits{r.Name(): l}
}

// toBob sends a message to the identity numbered 2.
func (p *peer) toBob(id byte, flags uint8, size int) {
	p.send(p.sealed(testenv.NumberedIdentity(2), id, flags, strings.Repeat("x", size)))
}

func (p *peer) isRefused(id byte, code relay.Code, isOutOfTurn bool) {
	p.t.Helper()
	f := p.next()
	r, err := frame.DecodeReceipt(f.Payload)
	require.NoError(p.t, err)
	require.Equal(p.t, [16]byte{0: id, 15: id}, r.ID)
	require.Equal(p.t, frame.ReceiptRefused, r.Status)
	require.Equal(p.t, frame.Code(code), r.Code)
	require.Equal(p.t, isOutOfTurn, f.Flags&frame.FlagOutOfTurn != 0)
}

func (p *peer) isOutOfTurn(ids ...byte) {
	p.t.Helper()
	for _, id := range ids {
		p.isRefused(id, relay.CodeInternal, true)
	}
}

func TestSmallerLetterDoesNotPassOneWithoutRoom(t *testing.T) {
	for code, limits := range map[relay.Code]relay.DialectLimits{
		relay.CodeQuota:     {InboxSenderBytes: 2000},
		relay.CodeInboxFull: {InboxBytes: 2000},
	} {
		for _, isCluster := range []bool{false, true} {
			set := func(r *rig) {
				limitInbox(r, limits)
				if isCluster {
					r.server.Cluster = clustertest.New().Node()
				} else {
					withInbox(r)
				}
			}
			bubble(t, set, func(t *testing.T, r *rig) {
				alice := r.login(testenv.NumberedIdentity(1), formExtended)
				for id, size := range []int{10, 1900, 10, 10} {
					alice.toBob(byte(id+1), asLetter, size)
				}
				require.Equal(t, frame.ReceiptStored, alice.receipt(1).Status)
				synctest.Wait()
				outOfTurn := 0
				for range 3 { // a refusal may overtake the answer to an earlier put
					f := alice.next()
					receipt, err := frame.DecodeReceipt(f.Payload)
					require.NoError(t, err)
					if receipt.ID[0] == 2 {
						require.Equal(t, frame.Code(code), receipt.Code)
					} else if f.Flags&frame.FlagOutOfTurn != 0 {
						outOfTurn++
					}
				}
				require.Equal(t, 2, outOfTurn)

				// She gives the large one up, and sends a new letter right behind the last repeat.
				alice.toBob(3, asLetter, 10)
				alice.hears(3, frame.ReceiptStored)
				alice.toBob(4, asLetter, 10)
				alice.toBob(5, asLetter, 10)
				require.Equal(t, frame.ReceiptStored, alice.receipt(4).Status)
				alice.hears(5, frame.ReceiptStored)
			})
		}
	}
}

func TestLetterDoesNotPassAPendingPutThatFails(t *testing.T) {
	for code, failure := range map[relay.Code]error{
		relay.CodeInternal:    errors.New("the disk is on fire"),
		relay.CodeStorageFull: inbox.ErrStorageFull,
		relay.CodeQuota:       inbox.ErrSenderQuota,
		relay.CodeGoingAway:   inbox.ErrClosed,
	} {
		bubble(t, withHeldStore, func(t *testing.T, r *rig) {
			store, alice := r.server.Inbox.(*heldStore), r.login(testenv.NumberedIdentity(1), formExtended)
			for id := range byte(3) {
				alice.toBob(id+1, asLetter, 10)
			}
			store.decide(1, nil) // the first one has not reached the store
			store.decide(0, failure)
			store.decide(2, nil)
			alice.isOutOfTurn(2)
			alice.isRefused(1, code, false)
			alice.isOutOfTurn(3)
			require.Len(t, store.puts, 3, "no put is repeated")

			// The repeats are not out of turn, but a new letter depends on the one before it.
			alice.toBob(1, asLetter, 10)
			store.decide(3, nil)
			alice.hears(1, frame.ReceiptStored)
			alice.toBob(3, asLetter, 10)
			alice.toBob(4, asLetter, 10)
			store.decide(4, failure)
			store.decide(5, nil)
			alice.isRefused(3, code, false)
			alice.isOutOfTurn(4)
		})
	}
}

func TestLetterIsNotHandedOverAfterAPutThatFailsDuringThePolicy(t *testing.T) {
	bubble(t, withHeldStore, func(t *testing.T, r *rig) {
		proceed := make(chan struct{}, 1)
		r.server.Policy.Send = func(context.Context, relay.SendInfo) error {
			<-proceed
			return nil
		}
		alice, bob := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
		proceed <- struct{}{}
		alice.toBob(1, asLetter, 10)
		alice.toBob(2, frame.FlagReceipt, 10)
		r.server.Inbox.(*heldStore).decide(0, inbox.ErrStorageFull)
		proceed <- struct{}{}
		alice.isRefused(1, relay.CodeStorageFull, false)
		alice.isOutOfTurn(2)
		bob.nothing()
	})
}

func TestControlDoesNotHideARefusedLetter(t *testing.T) {
	set := func(r *rig) {
		withInbox(r)
		limitInbox(r, relay.DialectLimits{InboxBytes: 2000})
	}
	bubble(t, set, func(t *testing.T, r *rig) {
		alice := r.login(testenv.NumberedIdentity(1), formExtended)
		alice.toBob(1, asLetter, 3000)
		alice.isRefused(1, relay.CodeInboxFull, false)
		alice.toBob(2, asControl, 10)
		alice.isOutOfTurn(2)
		alice.toBob(2, asControl, 10)
		alice.hears(2, frame.ReceiptStored)
		alice.toBob(3, asLetter, 10)
		alice.isOutOfTurn(3)
	})
}

func TestFinalRefusalNeitherBlocksNorHides(t *testing.T) {
	bubble(t, withHeldStore, func(t *testing.T, r *rig) {
		store, alice := r.server.Inbox.(*heldStore), r.login(testenv.NumberedIdentity(1), formExtended)
		alice.toBob(1, asLetter, 10)
		alice.toBob(2, asLetter, 10)
		store.decide(0, inbox.ErrExpired)
		store.decide(1, nil)
		alice.isRefused(1, relay.CodeExpired, false)
		alice.hears(2, frame.ReceiptStored)

		alice.toBob(3, asLetter, 10)
		alice.toBob(4, asLetter, 10)
		store.decide(3, inbox.ErrExpired)
		store.decide(2, inbox.ErrInboxFull)
		alice.isRefused(4, relay.CodeExpired, false)
		alice.isRefused(3, relay.CodeInboxFull, false)
		alice.toBob(5, asLetter, 10)
		alice.isOutOfTurn(5)
	})
}

func TestLettersWithoutRoomAreNewAfterAReconnect(t *testing.T) {
	bubble(t, withHeldStore, func(t *testing.T, r *rig) {
		store, alice := r.server.Inbox.(*heldStore), r.login(testenv.NumberedIdentity(1), formExtended)
		alice.toBob(1, asLetter, 10)
		alice.toBob(2, asLetter, 10)
		alice.leave()
		store.decide(0, inbox.ErrSenderQuota)
		store.decide(1, nil)

		alice = r.login(testenv.NumberedIdentity(1), formExtended)
		alice.toBob(1, asLetter, 10)
		alice.toBob(2, asLetter, 10)
		store.decide(2, nil)
		store.decide(3, nil)
		require.Equal(t, frame.ReceiptStored, alice.receipt(1).Status)
		alice.hears(2, frame.ReceiptStored)
	})
}

// If the relay repeated the refusal that it remembers, the third letter would pass the first.
func TestOvertakenLetterIsNewAfterAReconnect(t *testing.T) {
	bubble(t, withHeldStore, func(t *testing.T, r *rig) {
		store, alice := r.server.Inbox.(*heldStore), r.login(testenv.NumberedIdentity(1), formExtended)
		alice.toBob(1, asLetter, 10)
		store.decide(0, inbox.ErrSenderQuota)
		alice.isRefused(1, relay.CodeQuota, false)
		alice.toBob(2, asLetter, 10)
		alice.isOutOfTurn(2)
		alice.toBob(2, asLetter, 10)
		store.decide(1, nil)
		alice.hears(2, frame.ReceiptStored)
		alice.leave()

		alice = r.login(testenv.NumberedIdentity(1), formExtended)
		alice.toBob(1, asLetter, 10)
		alice.toBob(3, asLetter, 10)
		store.decide(2, nil)
		require.Equal(t, frame.ReceiptStored, alice.receipt(1).Status)
		store.decide(3, nil)
		alice.hears(3, frame.ReceiptStored)
	})
}

// A repeated notice must count as a new message: if it were refused forever, its recipient would go on believing that
// a discarded letter is still stored. For other messages that are not stored first, the client expects a repeat to
// fail once it has been overtaken.
func TestRepeatOfAMessageThatWasDroppedAfterItsHandover(t *testing.T) {
	for _, isNotice := range []bool{true, false} {
		bubble(t, withHeldStore, func(t *testing.T, r *rig) {
			store, alice, bob := r.server.Inbox.(*heldStore), r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
			first := alice.sealed(bob.id, 1, asControl, "first")
			first.ID = wire.MarkQuiet(first.ID, isNotice)
			expect := func(status frame.ReceiptStatus) {
				t.Helper()
				receipt, err := frame.DecodeReceipt(alice.next().Payload)
				require.NoError(t, err)
				require.Equal(t, first.ID, receipt.ID)
				require.Equal(t, status, receipt.Status)
			}
			alice.send(first)
			expect(frame.ReceiptHandedOver)
			bob.leave()
			for put := range 2 { // the relay repeats a put once
				store.decide(put, errors.New("the disk is on fire"))
			}
			expect(frame.ReceiptRefused)
			alice.toBob(2, asLetter, 10)
			alice.isOutOfTurn(2)
			alice.toBob(2, asLetter, 10)
			store.decide(2, nil)
			alice.hears(2, frame.ReceiptStored)

			alice.send(first)
			synctest.Wait()
			require.Equal(t, isNotice, len(store.puts) == 4, "whether the repeat is a new message")
			if isNotice {
				store.decide(3, nil)
				expect(frame.ReceiptStored)
			} else {
				expect(frame.ReceiptRefused)
			}
		})
	}
}
