package brep

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// A stream sends numbered letters to one recipient.
type stream struct {
	*peer
	to     *peer
	size   int
	number uint32
}

func (r *rig) streamTo(to *peer, sender byte) *stream {
	return &stream{peer: r.login(testenv.NumberedIdentity(sender), formExtended), to: to}
}

// stored sends up to n letters, and returns how many of them have been stored. It stops at a refusal, and the next call
// repeats the refused letter.
func (s *stream) stored(n int) (stored int) {
	sealed := frame.Sealed{Recipient: s.to.id.Public(), Suite: 2, Sealed: make([]byte, 32+16+s.size)}
	f := s.frame(frame.TypeSealed, sealed.Append(nil))
	f.Flags = asLetter
	for range n {
		s.number++
		binary.BigEndian.PutUint32(f.ID[:], s.number)
		s.send(f)
		receipt := frame.Receipt{}
		for receipt.ID != f.ID { // others are about earlier letters
			receipt, _ = frame.DecodeReceipt(s.took().Payload)
		}
		if receipt.Status != frame.ReceiptStored {
			s.number--
			break
		}
		stored++
	}
	return stored
}

// answers takes n letters, and answers each with ACK or SKIP.
func (p *peer) answers(n int, with frame.Type) {
	for range n {
		f := p.took()
		payload := append(f.Sender[:], f.ID[:]...)
		if with == frame.TypeAck {
			payload = append(payload, make([]byte, 64)...)
		}
		p.send(p.frame(with, payload))
	}
	synctest.Wait()
}

func withLimitedInbox(l relay.DialectLimits) func(*rig) {
	return func(r *rig) {
		withInbox(r)
		limitInbox(r, l)
	}
}

func TestSkippedLettersLeaveTheirSenderAWindow(t *testing.T) {
	bubble(t, withInbox, func(t *testing.T, r *rig) {
		bob := r.login(testenv.NumberedIdentity(2), formExtended)
		bob.leave()
		alice := r.streamTo(bob, 1)
		require.Equal(t, 1000, alice.stored(1001))

		bob = r.login(bob.id, formExtended)
		bob.answers(1000, frame.TypeSkip)
		for range 10 {
			require.Equal(t, 200, alice.stored(200))
			bob.answers(200, frame.TypeAck)
		}

		require.Equal(t, 256, alice.stored(300))
		bob.answers(256, frame.TypeSkip)
		require.Zero(t, alice.stored(1), "a sender stays bounded")
		require.Len(t, r.lifetimesAtBob(), 1256)
	})
}

func TestSkippedLettersDoNotFillAnInbox(t *testing.T) {
	for _, limits := range []relay.DialectLimits{
		{InboxMessages: 4},
		{InboxMessages: 4, DropOldest: true},
		{InboxBytes: 5000, InboxSenderBytes: 2500},
	} {
		bubble(t, withLimitedInbox(limits), func(t *testing.T, r *rig) {
			bob := r.login(testenv.NumberedIdentity(2), formExtended)
			from := func(sender byte) *stream {
				s := r.streamTo(bob, sender)
				s.size = 1000
				return s
			}
			require.Equal(t, 4, from(3).stored(2)+from(4).stored(2))
			bob.answers(4, frame.TypeSkip)

			require.Equal(t, 4, from(5).stored(2)+from(6).stored(2))
			require.Zero(t, from(7).stored(1))
			bob.answers(4, frame.TypeAck)
			require.Len(t, r.lifetimesAtBob(), 4, "nothing has been evicted")

			bob.leave()
			from(8).stored(1)
			require.Len(t, r.lifetimesAtBob(), 4, "the room ends with the session")
		})
	}
}

func TestRoomForSkippedLettersEndsWithThem(t *testing.T) {
	for name, remove := range map[string]func(bob *peer, skipped frame.Brep){
		"acknowledged": func(bob *peer, skipped frame.Brep) { bob.acks(skipped) },
		"expired":      func(*peer, frame.Brep) { time.Sleep(3 * time.Minute) },
	} {
		bubble(t, withLimitedInbox(relay.DialectLimits{InboxMessages: 2}), func(t *testing.T, r *rig) {
			alice, bob := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
			alice.lifetime(1, 0)
			alice.toBob(1, asLetter, 10)
			f := bob.took()
			bob.send(bob.frame(frame.TypeSkip, f.Sender[:], f.ID[:]))
			synctest.Wait()
			remove(bob, f)
			require.Empty(t, r.lifetimesAtBob(), name)
			require.True(t, r.server.Online(relay.KeyAddress(bob.id.Public())), name)
			require.Equal(t, 2, r.streamTo(bob, 3).stored(3), name)
		})
	}
}
