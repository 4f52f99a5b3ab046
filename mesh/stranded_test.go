package mesh

import (
	"bytes"
	"context"
	"encoding/base64"
	"iter"
	"log/slog"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/cards"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

// numbers sends the texts from 0 on, and returns them.
func (c *client) numbers(to *crypto.Identity, count int) (texts []string) {
	for i := range count {
		texts = append(texts, strconv.Itoa(i))
		c.text(to, texts[i])
	}
	return texts
}

func TestMailFollowsToRelayWithoutDisk(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "", notDurable)
		settle()
		alice, id := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		b.attach(id).close()
		texts := alice.numbers(id, 150)
		settle()
		require.Equal(t, len(texts), a.stored())

		assert.Equal(t, texts, b.attach(id).hears(time.Second))
		assert.Zero(t, a.stored())
		w.balanced()
	})
}

func TestBorrowedMailIsConfirmedThoughConfigDeclaresDurability(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		b.stop()
		b.inMemory = true
		b.run("")
		settle()
		ann, id := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		bob := b.user(id)
		settle()
		_, err := ann.Send(t.Context(), id.Public(), relayclient.Text("borrowed"))
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Equal(t, 1, a.stored())

		require.Equal(t, "borrowed", letter(t, bob))
		require.NoError(t, bob.Close())
		time.Sleep(time.Second)
		assert.Zero(t, a.stored())
	})
}

func TestRelayWithoutDiskLosesNoStoredMail(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "", notDurable)
		settle()
		alice, id := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.text(id, "one")
		require.Equal(t, []string{"one:2"}, alice.hears(time.Second))
		bob := b.attachMuted(id, true)
		require.Equal(t, []string{"one"}, bob.hears(10*time.Minute))
		require.Equal(t, 1, a.stored(), "it has not been read")

		b.kill()
		b.store = inbox.NewMemory(nil)
		b.run("", notDurable)
		assert.Equal(t, []string{"one"}, b.attach(id).hears(time.Minute))
		assert.Zero(t, a.stored())
	})
}

func TestLetterToClientOnlineAtRelayWithoutDisk(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "", notDurable)
		settle()
		ann, id := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		bob := b.attach(id) // he acknowledges nothing that is sealed
		settle()
		receipt, err := ann.Send(t.Context(), id.Public(), relayclient.Text("unread"))
		require.NoError(t, err)
		assert.Equal(t, relayclient.Stored, receipt.Status)
		require.Equal(t, receipt.ID, bob.next().ID)

		ephemeral, err := ann.Send(t.Context(), id.Public(), relayclient.Text("typing"), relayclient.Ephemeral())
		require.NoError(t, err, "it does not wait behind the unread letter")
		require.Equal(t, ephemeral.ID, bob.next().ID)

		b.kill()
		b.store = inbox.NewMemory(nil)
		b.run("", notDurable)
		assert.Equal(t, receipt.ID, b.attach(id).next().ID)
	})
}

// A searchCounter counts how often an inbox is read.
type searchCounter struct {
	inbox.Store
	searches atomic.Int64
}

func (s *searchCounter) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	s.searches.Add(1)
	return s.Store.Entries(ctx, to, from)
}

// A slowReader takes a second to read each entry.
type slowReader struct{ inbox.Store }

func (s slowReader) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return func(yield func(*inbox.Entry, error) bool) {
		for e, err := range s.Store.Entries(ctx, to, from) {
			time.Sleep(time.Second)
			if !yield(e, err) {
				return
			}
		}
	}
}

// A relay claims the mail of a client that has not attached yet. The holder passes over sealed letters for a claim.
func TestAttachmentDuringAClaimKeepsTheOrder(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		a.stop()
		a.store = slowReader{a.store}
		a.run("b")
		settle()
		ann, id := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		var sent [][16]byte
		for i := range 5 {
			receipt, err := ann.Send(t.Context(), id.Public(), relayclient.Text(strconv.Itoa(i)))
			require.NoError(t, err)
			sent = append(sent, receipt.ID)
		}
		settle()

		bob := b.login(id)
		time.Sleep(2500 * time.Millisecond)
		bob.say(crypto.Attach(id, b.id.Public(), time.Now().Add(time.Hour)))
		bob.response()
		for i, want := range sent {
			require.EqualValues(t, want, bob.next().ID, "letter %d", i)
		}
	})
}

func TestUnreadBorrowedMailCostsNothing(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "", notDurable)
		b.stop()
		store := &searchCounter{Store: b.store}
		b.store = store
		b.run("", notDurable)
		settle()
		ann, id := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		bob := b.user(id)
		settle()
		_, err := ann.Send(t.Context(), id.Public(), relayclient.Text("late"))
		require.NoError(t, err)
		time.Sleep(time.Second)

		before := store.searches.Load()
		time.Sleep(30 * time.Second)
		assert.Equal(t, before, store.searches.Load())
		assert.Equal(t, 1, a.stored())

		require.Equal(t, "late", letter(t, bob))
		require.NoError(t, bob.Close())
		time.Sleep(time.Second)
		assert.Zero(t, a.stored())
	})
}

// The relay in memory passes its copy on to another one, which is no safer.
func TestBorrowedMailThatMovesOnIsNotRead(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "", notDurable)
		c := w.start("c", "b", notDurable, closed(t, "")) // it cannot ask a, which would end the loan
		settle()
		ann, id := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		bob := b.attach(id) // he acknowledges nothing that is sealed
		settle()
		receipt, err := ann.Send(t.Context(), id.Public(), relayclient.Text("unread"))
		require.NoError(t, err)
		require.Equal(t, receipt.ID, bob.next().ID)

		bob.close()
		require.Equal(t, receipt.ID, c.attach(id).next().ID)
		time.Sleep(10 * time.Second)
		require.Zero(t, b.stored())
		assert.Equal(t, 1, a.stored())
	})
}

func logTo(log *bytes.Buffer) func(*Config) {
	return func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
}

func TestRecipientAtRelayThatIsNotAdmitted(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		var logOfA, logOfC bytes.Buffer
		hub := w.start("h", "", closed(t, "ac"))
		a, c := w.start("a", "h", closed(t, ""), logTo(&logOfA)), w.start("c", "h", closed(t, ""), logTo(&logOfC))
		settle()
		ann, id := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		_, err := ann.Send(t.Context(), id.Public(), relayclient.Text("early"))
		require.NoError(t, err, "nobody knows where the recipient will turn up")
		bob := c.user(id)
		settle()
		assert.Contains(t, logOfC.String(), a.id.Public().String())

		for range 3 {
			_, err = ann.Send(t.Context(), id.Public(), relayclient.Text("refused"))
			require.ErrorIs(t, err, relayclient.ErrDenied)
			require.ErrorContains(t, err, "does not admit")
			time.Sleep(time.Second)
		}
		settle()
		assert.Contains(t, logOfA.String(), c.id.Public().String())
		assert.Equal(t, 1, a.stored())

		require.NoError(t, bob.Close())
		bob = hub.user(id)
		assert.Equal(t, "early", letter(t, bob))
		_, err = ann.Send(t.Context(), id.Public(), relayclient.Text("at the hub"))
		require.NoError(t, err)
		assert.Equal(t, "at the hub", letter(t, bob))
		w.balanced()
	})
}

func TestMailFollowsLegacyClient(t *testing.T) {
	for _, names := range []string{"", "cdefgh"} { // with more relays, b need not be an owner
		for number := range byte(4) {
			bubble(t, func(t *testing.T, w *world) {
				a, b := w.start("a", "b"+names), w.start("b", "", func(c *Config) { c.Durable = number%2 == 0 })
				for _, name := range names {
					w.start(string(name), "")
				}
				settle()
				alice, id := a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2+number)
				b.legacy(id).close()
				a.login(testenv.NumberedIdentity(9)).sealed(id, "cannot move")
				texts := alice.numbers(id, 100)
				settle()

				bob := b.legacy(id)
				assert.Equal(t, texts, bob.hears(time.Second))
				assert.Equal(t, 1, a.stored())
				w.balanced()
			})
		}
	}
}

// The sealed message keeps the first claim open, so the holder goes on sending after the client has left.
func TestLegacyClientReturnsToOpenClaim(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		alice, id := a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		a.login(testenv.NumberedIdentity(9)).sealed(id, "cannot move")
		settle()
		bob := b.legacy(id)
		settle()
		bob.close()
		alice.text(id, "older")
		settle()
		bob = b.legacy(id)
		time.Sleep(time.Second)
		alice.text(id, "newer")
		assert.Equal(t, []string{"older", "newer"}, bob.hears(time.Second))
	})
}

func TestUnansweredClaimEnds(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, id := w.start("a", ""), testenv.NumberedIdentity(2)
		former := a.rogueWith(testenv.NumberedIdentity(151), handshake.FeatureDurable)
		a.legacy(testenv.NumberedIdentity(1)).text(id, "stored")
		settle()
		former.say(frame.TypeClaim, (&linkframe.Claim{Client: id.Public(), First: true}).Append(nil))
		former.gets(frame.TypeEntry)
		former.silent(frame.TypeEntry, 5*time.Minute)
		assert.Equal(t, []string{"stored"}, a.legacy(id).hears(time.Second))
	})
}

func TestClaimGetsNoMailOfClientThatAttaches(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		alice, bob, carol := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		a.attach(bob).close()
		alice.text(bob, "attached before")
		alice.sealed(carol, "sealed")
		settle()
		r := a.rogueWith(testenv.NumberedIdentity(151), handshake.FeatureDurable)
		for _, key := range []crypto.PublicKey{bob.Public(), carol.Public()} {
			r.say(frame.TypeClaim, (&linkframe.Claim{Client: key}).Append(nil))
		}
		r.silent(frame.TypeEntry, time.Minute)
		assert.Equal(t, 2, a.stored())
	})
}

func TestCopiesOfCardsOutlastRestart(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		id := testenv.NumberedIdentity(2)
		bob := b.user(id)
		require.NoError(t, bob.PublishCard(t.Context()))
		require.NoError(t, bob.Close())
		settle()
		b.kill()
		a.kill()
		a.run("b")

		ann := a.user(testenv.NumberedIdentity(1))
		_, err := ann.Send(t.Context(), id.Public(), relayclient.Text("hello"))
		require.NoError(t, err)
		sealed, err := frame.DecodeSealed(a.attach(id).next().Payload)
		require.NoError(t, err)
		assert.EqualValues(t, crypto.SuiteXWing, sealed.Suite)
	})
}

func TestExpiredCopyOfCardLeavesStore(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		id := testenv.NumberedIdentity(2)
		bob := b.login(id)
		bob.request(`"t":"put_card","card":%q`, base64.StdEncoding.EncodeToString(newCard(t, id, 1, time.Now())))
		require.Contains(t, bob.response(), `"ok":true`)
		isKept := func() bool {
			settle()
			key := id.Public()
			_, found, err := a.state.Get(t.Context(), cards.Bucket, string(key[:]))
			require.NoError(t, err)
			return found
		}
		require.True(t, isKept())
		time.Sleep(time.Hour)
		assert.False(t, isKept())
	})
}
