package handoff

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// A rig is the parts of one relay with one link. It stands in for the server, which has no
// sessions, and for the port of the link.
type rig struct {
	*Parts
	*meshtest.Network
	Server // its other methods are not expected to be called

	t       *testing.T
	located *locate.Parts
	inbox   inbox.Store
	link    *peering.Link
	in      *Inbound
	bob     *crypto.Identity

	outcome   relay.Outcome // of Arrive and Keep
	arrived   []byte        // the first bytes of the IDs that were given to the server
	removeErr error
}

func run(t *testing.T, f func(t *testing.T, r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Network: meshtest.NewNetwork(t), t: t, inbox: inbox.NewMemory(nil), bob: testenv.NumberedIdentity(1)}
		cfg := &Config{Self: r.Self, Exec: r.Exec, Network: r.Network, Server: r, Inbox: r.inbox, Log: slog.New(slog.DiscardHandler)}
		fetcher := NewFetcher(cfg)
		r.located = locate.New(&locate.Config{
			Self: r.Self, Exec: r.Exec, Network: r.Network, Members: r.Network, Server: r, Fetcher: fetcher, Attested: locate.NewAttested(10),
		})
		r.Parts = New(cfg, r.located, fetcher)
		r.link = r.AddLink(testenv.NumberedIdentity(2).Public())
		r.in = r.NewInbound(r.link, r)
		f(t, r)
	})
}

func (*rig) Wanted(*inbox.Entry) bool       { return false }
func (*rig) HasReceiver(relay.Address) bool { return false }

func (r *rig) Waiting(a relay.Address) bool {
	n, _, err := r.inbox.Count(context.Background(), a)
	return err == nil && n > 0
}

func (r *rig) Remove(ctx context.Context, to relay.Address, seqs ...uint64) (int, error) {
	if r.removeErr != nil {
		return 0, r.removeErr
	}
	return r.inbox.Delete(ctx, to, seqs...)
}

func (r *rig) Arrive(m *relay.Message) relay.Outcome {
	r.arrived = append(r.arrived, m.ID[0])
	return r.outcome
}

func (r *rig) Keep(m *relay.Message) relay.Outcome { return r.Arrive(m) }

// message returns a message for bob.
func (r *rig) message(id byte) *frame.Brep {
	to := r.bob.Public()
	return &frame.Brep{Type: frame.TypeData, Flags: frame.FlagReceipt, ID: relay.ID{id}, Sender: meshtest.Key(1), Payload: to[:]}
}

// receive passes a message over the link, and returns the frames that are sent in answer.
func (r *rig) receive(id byte) []frame.Brep {
	f := r.message(id)
	require.NoError(r.t, r.in.HandleMessage(f, f.Append(nil), time.Now()))
	return r.Sent(r.link.Key)
}

func (r *rig) receipt(sent []frame.Brep) linkframe.LinkReceipt {
	require.NotEmpty(r.t, sent)
	receipt, err := linkframe.DecodeLinkReceipt(sent[0].Payload)
	require.NoError(r.t, err)
	return receipt
}

func TestDuplicateGetsTheLatestReceipt(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.outcome = relay.Outcome{Status: relay.Stored}
		for range 2 {
			assert.Equal(t, frame.ReceiptStored, r.receipt(r.receive(1)).Status)
		}
		read, ok := ReceiptOf(locate.AddressOf(meshtest.Key(1)), relay.Notice{
			Kind: relay.NoticeAcknowledged, Peer: locate.AddressOf(r.bob.Public()), ID: relay.ID{1}, Proof: make([]byte, 64),
		})
		require.True(t, ok)
		r.Do(func() { r.Receipts.Send(read, time.Now()) })
		assert.Equal(t, frame.ReceiptAcknowledged, r.receipt(r.Sent(r.link.Key)).Status, "it goes back the way the message came")
		assert.Equal(t, frame.ReceiptAcknowledged, r.receipt(r.receive(1)).Status)
		assert.Equal(t, []byte{1}, r.arrived)
		assert.Zero(t, r.link.Traffic.Owed)
	})
}

func TestNothingOvertakesARejectedMessage(t *testing.T) {
	for _, resent := range []bool{false, true} {
		run(t, func(t *testing.T, r *rig) {
			r.outcome = relay.Outcome{Code: relay.CodeNotHere}
			sent := r.receive(1)
			require.Len(t, sent, 2)
			require.Equal(t, frame.TypePing, sent[1].Type)
			r.outcome = relay.Outcome{Status: relay.Delivered}
			assert.Equal(t, frame.CodeNotHere, r.receipt(r.receive(2)).Code)
			if resent {
				assert.Equal(t, frame.ReceiptHandedOver, r.receipt(r.receive(1)).Status)
			} else {
				r.in.HandlePong(sent[1].Payload)
			}
			assert.Equal(t, frame.ReceiptHandedOver, r.receipt(r.receive(2)).Status)
		})
	}
}

func TestEntriesNeedAFetch(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.outcome = relay.Outcome{Status: relay.Stored}
		entry := func(id byte) []frame.Type {
			e := linkframe.Entry{Number: uint64(id), Frame: r.message(id).Append(nil)}
			require.NoError(t, r.in.HandleEntry(e.Append(nil), time.Now()))
			return r.SentTypes(r.link.Key)
		}
		assert.Empty(t, entry(1))
		signed := linkframe.Attachment(crypto.Attach(r.bob, r.Self, time.Now().Add(time.Hour)))
		a, err := locate.Verify(&signed, time.Now())
		require.NoError(t, err)
		r.Do(func() { r.Fetcher.Fetch(a, r.link.Key, time.Now()) })
		assert.Equal(t, []frame.Type{frame.TypeFetch, frame.TypeDone}, entry(2))
		r.Do(func() { r.Fetcher.Cancel(a.Client) })
		assert.Empty(t, entry(3))
		assert.Equal(t, []byte{2}, r.arrived)
	})
}

// An entry stays in the inbox until DONE, and its lease ends however the transfer does.
func TestTransfer(t *testing.T) {
	done := func(r *rig, ls *Leases) {
		require.NoError(r.t, ls.HandleDone(linkframe.AppendEntryNumbers(nil, 1), time.Now()))
	}
	for name, c := range map[string]struct {
		end   func(*rig, *Leases)
		stays bool
	}{
		"stored there": {done, false},
		"link closed":  {func(r *rig, ls *Leases) { r.Do(ls.Close) }, true},
		"removal fails": {func(r *rig, ls *Leases) {
			r.removeErr = io.ErrClosedPipe
			done(r, ls)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				to := locate.AddressOf(r.bob.Public())
				e := &inbox.Entry{Stored: time.Now(), To: to, Form: frame.FormExtended, Data: r.message(1).Append(nil)}
				r.inbox.Put(t.Context(), e, inbox.Quota{}, func(inbox.Result) {})
				synctest.Wait()
				r.Do(func() { r.Lender.Stored(r.bob.Public(), time.Now()) })
				ls := r.Lender.NewLeases(r.link)
				fetch := linkframe.Fetch{Attachment: crypto.Attach(r.bob, r.link.Key, time.Now().Add(time.Hour)), Max: 1}
				require.NoError(t, ls.HandleFetch(fetch.Append(nil), time.Now()))
				synctest.Wait()
				require.Equal(t, []frame.Type{frame.TypeMail, frame.TypeWaited, frame.TypeEntry}, r.SentTypes(r.link.Key))
				require.True(t, r.Waiting(to))

				c.end(r, ls)
				synctest.Wait()
				leased, err := r.inbox.Lease(t.Context(), to, time.Now().Add(time.Hour), 1)
				require.NoError(t, err)
				assert.Equal(t, c.stays, len(leased) == 1)
				r.Do(func() {
					assert.Equal(t, c.stays, r.located.Holdings.Has(r.bob.Public()))
					assert.Zero(t, r.link.Traffic.Unanswered)
				})
			})
		})
	}
}

// storeThree stores three entries for bob, and returns a FETCH for one.
func (r *rig) storeThree() []byte {
	for id := range byte(3) {
		f := r.message(1 + id)
		e := &inbox.Entry{
			To: locate.AddressOf(r.bob.Public()), ID: f.ID, Form: frame.FormExtended, Data: f.Append(nil), Stored: time.Now(),
		}
		r.inbox.Put(r.t.Context(), e, inbox.Quota{}, func(inbox.Result) {})
	}
	synctest.Wait()
	r.Do(func() { r.Lender.Stored(r.bob.Public(), time.Now()) })
	fetch := linkframe.Fetch{Attachment: crypto.Attach(r.bob, r.link.Key, time.Now().Add(time.Hour)), Max: 1}
	return fetch.Append(nil)
}

// unsent leases and returns those of the three entries that no transfer holds.
func (r *rig) unsent() []uint64 {
	leased, err := r.inbox.Lease(r.t.Context(), locate.AddressOf(r.bob.Public()), time.Now().Add(time.Hour), 1, 2, 3)
	require.NoError(r.t, err)
	return leased
}

type slowToRelease struct{ inbox.Store }

func (s slowToRelease) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	time.Sleep(time.Duration(len(seqs)) * time.Second)
	return s.Store.Release(ctx, to, seqs...)
}

func TestTransferOverANewLinkKeepsTheOrder(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.Lender.cfg.Inbox = slowToRelease{r.inbox}
		fetch := r.storeThree()
		for range 3 { // each link replaces the one before
			require.NoError(t, r.Lender.NewLeases(r.AddLink(r.link.Key)).HandleFetch(fetch, time.Now()))
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		require.Equal(t, []frame.Type{frame.TypeWaited, frame.TypeEntry}, r.SentTypes(r.link.Key))
		assert.Equal(t, []uint64{2, 3}, r.unsent(), "the first entry is the one that was sent")
	})
}

// skipsSoon has a session that skips all entries just after the first question about one.
type skipsSoon struct {
	Server
	hasSkipped bool
}

func (s *skipsSoon) Wanted(*inbox.Entry) bool {
	wanted := !s.hasSkipped
	s.hasSkipped = true
	return wanted
}

func TestEntriesThatAreSkippedDuringATransferKeepTheOrder(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.Lender.cfg.Server = &skipsSoon{Server: r}
		fetch := r.storeThree()
		require.NoError(t, r.Lender.NewLeases(r.link).HandleFetch(fetch, time.Now()))
		synctest.Wait()
		r.Do(func() { r.Lender.Stored(r.bob.Public(), time.Now()) }) // as after any skip
		synctest.Wait()
		assert.Equal(t, []uint64{2, 3}, r.unsent())
	})
}
