package mesh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/transport"
)

func (n *node) stored() int {
	n.w.t.Helper()
	count, _, err := n.store.Totals(n.w.t.Context())
	require.NoError(n.w.t, err)
	return count
}

// Mail that waits on one relay is delivered where its owner attaches, and the sender
// hears of it.
func TestMailMoves(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, _, c := w.start("a", "bc"), w.start("b", "c"), w.start("c", "")
		settle()
		alice, id := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		var want []string
		for i := range 300 { // more than are asked for, and lent, at a time
			alice.text(id, fmt.Sprint(i))
			want = append(want, fmt.Sprint(i))
			time.Sleep(10 * time.Millisecond)
		}
		alice.hears(10 * time.Second)
		assert.Equal(t, 300, a.stored())
		bob := c.attach(id)
		assert.Equal(t, want, bob.hears(time.Minute))
		assert.Zero(t, a.stored())
		assert.Zero(t, c.stored())
		assert.Len(t, alice.hears(time.Second), 300) // read
		assert.Zero(t, a.parts().locate.Holdings.Len())
		alice.text(id, "live")
		assert.Equal(t, []string{"live"}, bob.hears(time.Second))
		w.balanced()
	})
}

// Neither the holder nor the client's relay need be an owner of its key.
func TestMailFarOwners(t *testing.T) {
	testenv.Long(t)
	for _, cut := range []bool{false, true} {
		bubble(t, func(t *testing.T, w *world) {
			a, c := w.start("a", "bcdefgh"), w.start("c", "defgh")
			for _, name := range "bdefgh" {
				w.start(string(name), "ac")
			}
			settle()
			time.Sleep(2 * time.Minute)
			var id *crypto.Identity
			for n := byte(1); ; n++ {
				id = testenv.NumberedIdentity(n)
				a.mesh.exec.Lock()
				owners := a.ownersOf(id.Public())
				a.mesh.exec.Unlock()
				if !slices.Contains(owners, a.id.Public()) && !slices.Contains(owners, c.id.Public()) {
					break
				}
			}
			alice := a.attach(testenv.NumberedIdentity(200))
			var want []string
			for n := range 200 {
				alice.text(id, fmt.Sprint(n))
				want = append(want, fmt.Sprint(n))
			}
			time.Sleep(time.Minute)
			bob := c.attach(id)
			got := bob.some(50)
			if cut {
				w.cut(func(from, to string) bool { return from+to == "ac" || from+to == "ca" })
			}
			got = append(got, bob.hears(3*time.Minute)...)
			assert.Subset(t, got, want)
			assert.Zero(t, a.stored()+c.stored())
			alice.text(id, "live")
			assert.Equal(t, []string{"live"}, bob.hears(time.Second))
			w.balanced()
		})
	}
}

// A client without an attachment gets its mail at any linked relay.
func TestMailFollowsWithoutAttachment(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, c := w.start("a", "c"), w.start("c", "")
		settle()
		alice, id := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.text(id, "old")
		time.Sleep(time.Minute)
		bob := c.login(id)
		time.Sleep(time.Minute)
		alice.text(id, "new")
		assert.Equal(t, []string{"old", "new"}, bob.hears(time.Minute))
		assert.Zero(t, a.stored())
		w.balanced()
	})
}

// New mail goes behind what is being moved.
func TestMailOrder(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, c := w.start("a", "c"), w.start("c", "")
		settle()
		alice, id := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		var want []string
		text := func(n int) {
			alice.text(id, fmt.Sprint(n))
			want = append(want, fmt.Sprint(n))
		}
		for n := range 100 {
			text(n)
		}
		time.Sleep(time.Minute)
		bob := c.attach(id)
		for n := range 50 {
			text(100 + n)
			if n%10 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		assert.Equal(t, want, bob.hears(time.Minute))
		w.balanced()
	})
}

// The holder may come back while it moves mail, or stop, or the other relay may, or
// the link may break: nothing is lost, and no application sees a double. The client
// that reads knows what it had.
func TestMailFaults(t *testing.T) {
	testenv.Long(t)
	for _, fault := range []string{"none", "link", "holder stops", "holder is killed", "other is killed", "client goes home"} {
		most := 6
		if testenv.Quick() {
			most = 2
		}
		for after := range most {
			t.Run(fmt.Sprint(fault, " after ", after), func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world) {
					a, c := w.start("a", "c"), w.start("c", "a")
					settle()
					alice, id := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
					var want []string
					for n := range 150 {
						alice.text(id, fmt.Sprint(n))
						want = append(want, fmt.Sprint(n))
					}
					time.Sleep(time.Minute)
					alice.close()
					bob := c.attach(id)
					got := bob.some(after * 30)
					switch fault {
					case "link":
						w.cut(func(string, string) bool { return true })
					case "holder stops":
						a.stop()
						got = append(got, bob.hears(time.Minute)...)
						a.run("c")
					case "holder is killed":
						a.kill()
						got = append(got, bob.hears(time.Minute)...)
						a.run("c")
					case "other is killed":
						c.kill()
						got = append(got, bob.hears(0)...)
						c.run("a")
						settle()
						bob = c.attach(id)
					case "client goes home":
						got = append(got, bob.hears(0)...)
						bob.close()
						bob = a.attach(id)
					}
					got = append(got, bob.hears(5*time.Minute)...)
					once := make(map[string]bool)
					for _, text := range got {
						once[text] = true
					}
					assert.Len(t, once, len(want))
					if fault == "none" {
						assert.Equal(t, want, got)
					}
					assert.Zero(t, a.stored()+c.stored())
					w.balanced()
				})
			})
		}
	}
}

// some returns the texts of the next frames.
func (c *client) some(n int) (texts []string) {
	for range n {
		select {
		case f := <-c.in:
			texts = append(texts, string(f.Payload[32:]))
		case <-time.After(time.Minute):
			return texts
		}
	}
	return texts
}

// Mail goes to nobody who cannot show that its owner is there.
func TestMailRefused(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		alice, bob, evil := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2), testenv.NumberedIdentity(99)
		alice.text(bob, "secret")
		time.Sleep(time.Minute)
		now := time.Now()
		other := a.rogue(testenv.NumberedIdentity(151)).id.Public()
		for name, statement := range map[string][crypto.AttachmentSize]byte{
			"of another client":   crypto.Attach(testenv.NumberedIdentity(3), evil.Public(), now.Add(time.Hour)),
			"to another relay":    crypto.Attach(bob, other, now.Add(time.Hour)),
			"to the holder":       crypto.Attach(bob, a.id.Public(), now.Add(time.Hour)),
			"of the past":         crypto.Attach(bob, evil.Public(), now.Add(-time.Second)),
			"too far ahead":       crypto.Attach(bob, evil.Public(), now.Add(2*time.Hour)),
			"with another's sign": forged(bob, evil, now),
		} {
			r := a.rogue(evil)
			fetch := linkframe.Fetch{Attachment: statement, Max: 10}
			r.say(frame.TypeFetch, fetch.Append(nil))
			r.silent(frame.TypeEntry, time.Minute)
			_ = r.conn.Close(0, "")
			time.Sleep(5 * time.Minute)
			assert.Equal(t, 1, a.stored(), name)
		}
		r := a.rogue(evil)
		fetch := linkframe.Fetch{Attachment: crypto.Attach(bob, evil.Public(), time.Now().Add(time.Hour)), Max: 10}
		r.say(frame.TypeFetch, fetch.Append(nil))
		e, err := linkframe.DecodeEntry(r.gets(frame.TypeEntry).Payload)
		require.NoError(t, err)
		// DONE for what was not lent deletes nothing.
		r.say(frame.TypeDone, linkframe.AppendEntryNumbers(nil, e.Number+1, 0, 1<<63))
		time.Sleep(time.Second)
		assert.Equal(t, 1, a.stored())
		r.say(frame.TypeDone, linkframe.AppendEntryNumbers(nil, e.Number))
		time.Sleep(time.Second)
		assert.Zero(t, a.stored())
		w.balanced()
	})
}

// forged is a statement about bob that evil signed.
func forged(bob, evil *crypto.Identity, now time.Time) [crypto.AttachmentSize]byte {
	b := crypto.Attach(evil, evil.Public(), now.Add(time.Hour))
	key := bob.Public()
	copy(b[32:], key[:])
	return b
}

// Entries come only for clients of ours, and as many as were asked for.
func TestMailUnasked(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		bob := a.attach(testenv.NumberedIdentity(2))
		r := a.rogue(testenv.NumberedIdentity(152))
		key := bob.id.Public()
		inner := frame.Brep{Type: frame.TypeData, ID: textID("x"), Sender: testenv.NumberedIdentity(1).Public(), Payload: append(key[:], 'x')}
		entry := linkframe.Entry{Number: 7, Frame: inner.Append(nil)}
		r.say(frame.TypeEntry, entry.Append(nil))
		assert.Empty(t, bob.hears(time.Second))
		r.say(frame.TypeMail, key[:])
		fetch, err := linkframe.DecodeFetch(r.gets(frame.TypeFetch).Payload)
		require.NoError(t, err)
		assert.EqualValues(t, handoff.FetchBatch, fetch.Max)
		r.say(frame.TypeEntry, entry.Append(nil))
		assert.Equal(t, []string{"x"}, bob.hears(time.Second))
		assert.Equal(t, linkframe.AppendEntryNumbers(nil, 7), r.gets(frame.TypeDone).Payload)
		// The same again is answered, and not delivered again.
		entry.Number = 8
		r.say(frame.TypeEntry, entry.Append(nil))
		assert.Equal(t, linkframe.AppendEntryNumbers(nil, 8), r.gets(frame.TypeDone).Payload)
		assert.Empty(t, bob.hears(time.Second))
		w.balanced()
	})
}

func TestMailOnItsWayWhenItsClientLeaves(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		bob := a.attach(testenv.NumberedIdentity(2))
		holder, key := a.rogue(testenv.NumberedIdentity(152)), bob.id.Public()
		holder.say(frame.TypeMail, key[:])
		holder.gets(frame.TypeFetch)
		bob.close()
		time.Sleep(time.Second)
		inner := frame.Brep{Type: frame.TypeData, Sender: testenv.NumberedIdentity(1).Public(), Payload: append(key[:], 'x')}
		for i := range uint64(handoff.FetchBatch) {
			entry := linkframe.Entry{Number: i + 1, Frame: inner.Append(nil)}
			holder.say(frame.TypeEntry, entry.Append(nil))
		}
		holder.silent(frame.TypeDone, time.Second)

		a.attach(bob.id)
		holder.say(frame.TypeMail, key[:])
		holder.gets(frame.TypeFetch) // so it is still linked
	})
}

// When a move is broken off, the owners are told again that there is mail.
func TestMailToldAgain(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		owner, r := a.rogue(testenv.NumberedIdentity(151)), a.rogue(testenv.NumberedIdentity(152))
		alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.text(bob, "one")
		key := bob.Public()
		assert.Equal(t, key[:], owner.gets(frame.TypeMail).Payload)
		fetch := linkframe.Fetch{Attachment: crypto.Attach(bob, r.id.Public(), time.Now().Add(time.Hour)), Max: 10}
		r.say(frame.TypeFetch, fetch.Append(nil))
		r.gets(frame.TypeEntry)
		owner.silent(frame.TypeMail, time.Second)
		_ = r.conn.Close(0, "")
		assert.Equal(t, key[:], owner.gets(frame.TypeMail).Payload)
		assert.Equal(t, 1, a.stored())
	})
}

// A relay remembers for whom it has mail.
func TestMailAfterRestart(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, c := w.start("a", ""), w.start("c", "a")
		settle()
		bob := testenv.NumberedIdentity(2)
		c.kill()
		a.attach(testenv.NumberedIdentity(1)).text(bob, "one")
		time.Sleep(time.Minute)
		a.stop()
		a.run("c")
		c.run("a")
		here := c.attach(bob)
		assert.Equal(t, []string{"one"}, here.hears(5*time.Minute))
		w.balanced()
	})
}

// What a relay that stops had on its way is mail like any other afterwards, and it needs
// nothing but its inbox to know that.
func TestMailOfStopped(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, c := w.start("a", ""), w.start("c", "a")
		r := a.rogue(testenv.NumberedIdentity(152)) // an owner that says nothing
		settle()
		alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.text(bob, "searched for")
		synctest.Wait()
		a.mesh.exec.Lock()
		assert.Equal(t, 1, a.parts().handoff.Router.Stats().Searching)
		a.mesh.exec.Unlock()
		a.stop()
		assert.Equal(t, 1, a.stored())
		assert.True(t, r.isGone())
		a.state = inbox.NewMemoryState(nil)
		a.run("c")
		settle()
		here := c.attach(bob)
		assert.Equal(t, []string{"searched for"}, here.hears(5*time.Minute))
		w.balanced()
	})
}

// A durable relay does not tell senders "stored" on the word of one that could lose the message, and keeps the mail that
// such a relay has fetched but not confirmed.
func TestNotDurable(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		r := a.rogueWith(testenv.NumberedIdentity(151), 0)
		alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		r.here(bob)
		alice.text(bob, "one")
		f := r.gets(frame.TypeData)
		r.receipt(&f, frame.ReceiptStored, 0)
		assert.Equal(t, []string{"one:1"}, alice.hears(time.Second))
		alice.text(testenv.NumberedIdentity(3), "two")
		time.Sleep(time.Minute)
		fetch := linkframe.Fetch{Attachment: crypto.Attach(testenv.NumberedIdentity(3), r.id.Public(), time.Now().Add(time.Hour)), Max: 10}
		r.say(frame.TypeFetch, fetch.Append(nil))
		r.gets(frame.TypeEntry)
		assert.Equal(t, 1, a.stored())
	})
}

// Relays that said that they hold mail, and have gone, do not keep out the one that does.
func TestMadeUpHolders(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		b := w.start("b", "")
		settle()
		bob := testenv.NumberedIdentity(2)
		key := bob.Public()
		for i := range locate.MaxHolders {
			r := b.rogue(testenv.NumberedIdentity(byte(140 + i)))
			r.say(frame.TypeMail, key[:])
			synctest.Wait()
			_ = r.conn.Close(0, "")
		}
		a := w.start("a", "b")
		settle()
		alice := a.attach(testenv.NumberedIdentity(1))
		alice.text(bob, "mail")
		alice.hears(20 * time.Second)
		b.mesh.exec.Lock()
		assert.Len(t, b.parts().locate.Registry.Holders(key, time.Now()), locate.MaxHolders)
		assert.Contains(t, b.parts().locate.Registry.Holders(key, time.Now()), a.id.Public())
		assert.Equal(t, locate.MaxHolders+1, b.parts().locate.Registry.Records(), "and where alice is")
		b.mesh.exec.Unlock()
		assert.Equal(t, []string{"mail"}, b.attach(bob).hears(2*time.Minute))
	})
}

// MAIL that is passed on by a relay that was not told of the client has nobody asked.
func TestMailPassedOnByOthers(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		r := a.rogue(testenv.NumberedIdentity(152))
		bob := a.attach(testenv.NumberedIdentity(2)).id.Public()
		r.gets(frame.TypeHere) // it is an owner, of two
		mail := func(holder crypto.PublicKey) int {
			r.write(&frame.Brep{Type: frame.TypeMail, Sender: holder, Payload: bob[:]})
			synctest.Wait()
			a.mesh.exec.Lock()
			defer a.mesh.exec.Unlock()
			return len(a.parts().handoff.Fetcher.Holders(bob))
		}
		assert.Equal(t, 1, mail(testenv.NumberedIdentity(10).Public()))
		a.mesh.exec.Lock()
		a.parts().locate.Announcer.Forget(r.id.Public())
		a.mesh.exec.Unlock()
		assert.Equal(t, 1, mail(testenv.NumberedIdentity(11).Public()), "not told, so no owner")
		assert.Equal(t, 2, mail(r.id.Public()), "the holder itself")
	})
}

// An owner that starts anew while there is no link with it hears again of clients and of
// mail; one that has had a link all the time does not.
func TestReminded(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		r := a.rogue(testenv.NumberedIdentity(152))
		alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2).Public()
		told := func() {
			t.Helper()
			h, err := linkframe.DecodeHere(r.gets(frame.TypeHere).Payload)
			require.NoError(t, err)
			assert.False(t, h.Gone)
		}
		told()
		alice.text(testenv.NumberedIdentity(2), "one")
		assert.Equal(t, bob[:], r.gets(frame.TypeMail).Payload)
		_ = r.conn.Close(transport.CloseNormal, "") // not used any more, as it seems
		synctest.Wait()
		r = a.rogue(r.id)
		time.Sleep((locate.RemindTicks + 2) * peering.Tick)
		told()
		assert.Equal(t, bob[:], r.gets(frame.TypeMail).Payload)
		r.silent(frame.TypeHere, 2*locate.RemindTicks*peering.Tick)
	})
}

// Owners that hide where mail is keep it from nobody whom they say is attached elsewhere:
// that relay is told by the holder.
func TestMailHiddenByOwners(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		synctest.Wait()
		crowd := a.crowd()
		bob := a.ownedBy(func(owners []crypto.PublicKey) bool { return !slices.Contains(owners, a.id.Public()) })
		alice := a.attach(testenv.NumberedIdentity(250))
		a.attach(bob).close() // or all linked relays would be told of his mail
		time.Sleep(time.Minute)
		alice.text(bob, "one")
		time.Sleep(time.Minute)
		assert.Equal(t, 1, a.stored())
		a.mesh.exec.Lock()
		told := a.ownersOf(bob.Public())
		a.mesh.exec.Unlock()
		there := crowd[slices.IndexFunc(crowd, func(r *rogue) bool { return !slices.Contains(told, r.id.Public()) })]
		there.silent(frame.TypeMail, 0)
		alice.text(bob, "two")
		synctest.Wait()
		p := linkframe.Place{Attachment: crypto.Attach(bob, there.id.Public(), time.Now().Add(time.Hour))}
		for _, r := range crowd {
			if slices.Contains(told, r.id.Public()) {
				r.say(frame.TypeAt, (&linkframe.At{Client: bob.Public(), Places: []linkframe.Place{p}}).Append(nil))
			}
		}
		key := bob.Public()
		assert.Equal(t, key[:], there.gets(frame.TypeMail).Payload)
		there.silent(frame.TypeData, time.Minute)
		assert.Equal(t, 2, a.stored())
	})
}

// A patient store takes its time to delete.
type patient struct{ inbox.Store }

func (p patient) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	time.Sleep(time.Second)
	return p.Store.Delete(ctx, to, seqs...)
}

// Whoever comes home while his mail is being moved gets it before what is new.
func TestHomeBeforeMail(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		n := &node{w: w, name: "a", id: relayID(w.t, "a"), store: patient{inbox.NewMemory(nil)}, state: inbox.NewMemoryState(nil)}
		n.run("")
		settle()
		r := n.rogue(testenv.NumberedIdentity(151))
		alice, id := n.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.text(id, "moved")
		alice.text(id, "one")
		settle()
		r.here(id)
		f := linkframe.Fetch{Attachment: crypto.Attach(id, r.id.Public(), time.Now().Add(time.Hour)), Max: 10}
		r.say(frame.TypeFetch, f.Append(nil))
		e := r.gets(frame.TypeEntry)
		r.gets(frame.TypeEntry) // and is not answered
		r.say(frame.TypeDone, e.Payload[:8])
		synctest.Wait()
		bob := n.login(id)
		alice.text(id, "two")
		assert.Equal(t, []string{"one", "two"}, bob.hears(5*time.Second))
		w.balanced()
	})
}

// misreportingPut stores each entry, but reports a failure.
type misreportingPut struct{ inbox.Store }

func (s misreportingPut) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	s.Store.Put(ctx, e, q, func(inbox.Result) { done(inbox.Result{Err: errors.New("the connection to the database broke")}) })
}

// Otherwise it would use up its sender's quota until it expires.
func TestMailMovesAlthoughItsPutHasReportedAFailure(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := &node{w: w, name: "a", id: relayID(t, "a"), store: misreportingPut{inbox.NewMemory(nil)}, state: inbox.NewMemoryState(nil)}
		a.run("")
		b := w.start("b", "a")
		settle()
		alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.text(bob, "one")
		require.Equal(t, []string{"one:4 internal"}, alice.hears(10*time.Second))
		assert.Equal(t, []string{"one"}, b.attach(bob).hears(time.Minute))
	})
}
