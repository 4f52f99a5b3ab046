package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// parts returns a file in parts.
func parts(name string, data []byte) []filepart.Part {
	l := layout{int64(len(data)), min(int64(len(data)), FirstPartSize)}
	var all []filepart.Part
	for i := range l.parts() {
		all = append(all, filepart.Part{
			Index: uint32(i), Last: i == l.parts()-1, Data: data[l.offset(i):][:l.length(i)],
		})
	}
	all[0].Header = &filepart.Header{Name: name, Size: l.size, SHA256: sha256.Sum256(data)}
	return all
}

// TestFileLies: parts that are not what was announced make no file and leave
// nothing behind, and the receiver says so at once.
func TestFileLies(t *testing.T) {
	testenv.Medium(t)
	skipInRace(t)
	data := content(3 * part)
	edit := func(change func(p []filepart.Part)) []filepart.Part {
		p := parts("a", data)
		change(p)
		return p
	}
	other := *parts("b", data)[0].Header
	for name, p := range map[string][]filepart.Part{
		"other bytes":          edit(func(p []filepart.Part) { p[1].Data = bytes.Repeat([]byte{1}, part) }),
		"other sum":            edit(func(p []filepart.Part) { p[0].Header.SHA256[0]++ }),
		"longer than its name": edit(func(p []filepart.Part) { p[0].Header.Size-- }),
		"shorter":              edit(func(p []filepart.Part) { p[0].Header.Size++ }),
		"more than the size":   edit(func(p []filepart.Part) { p[0].Header.Size = 3 }),
		"ends early":           edit(func(p []filepart.Part) { p[1].Last = true }),
		"does not end":         edit(func(p []filepart.Part) { p[3].Last = false }),
		"all in the first":     edit(func(p []filepart.Part) { p[0].Last = true }),
		"short part":           edit(func(p []filepart.Part) { p[2].Data = p[2].Data[1:] }),
		"empty part":           edit(func(p []filepart.Part) { p[1].Data = nil }),
		"beyond the end":       edit(func(p []filepart.Part) { p[2].Index = 9 }),
		"far beyond":           edit(func(p []filepart.Part) { p[2].Index = 1<<32 - 1 }),
		"two offers":           edit(func(p []filepart.Part) { p[2] = p[0]; p[2].Header = &other }),
		"two beginnings":       edit(func(p []filepart.Part) { p[2] = p[0]; p[2].Data = p[2].Data[1:] }),
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, r *network) {
				bob := testenv.NumberedIdentity(2)
				b := r.receiver(bob, nil)
				h := r.hand(t, testenv.NumberedIdentity(1), bob.Public())
				for _, p := range p {
					h.part(p)
				}
				require.True(t, h.cancelled)
				require.Empty(t, b.saved())
				require.Zero(t, b.downloads())
				if e, n := b.last(); n > 0 {
					require.Equal(t, ErrDamaged, e.Err)
				}
				h.id[1]++ // the next is welcome
				h.begin()
				for _, p := range parts("a", data) {
					h.part(p)
				}
				b.has("a", data)
			})
		})
	}
}

// TestFileOrder: parts that come twice, too early or of several files in turn make
// whole files; the sender is told once what to send again.
func TestFileOrder(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		b := r.receiver(bob, nil)
		alice, eve := r.hand(t, testenv.NumberedIdentity(1), bob.Public()), r.hand(t, testenv.NumberedIdentity(3), bob.Public())
		data, other := content(6*part), content(6*part+1)
		p, q := parts("a", data), parts("a", other) // of the same name and id
		for _, i := range []int{0, 1, 1, 2, 1} {
			alice.part(p[i])
			eve.part(q[i])
		}
		time.Sleep(reportDelay)
		synctest.Wait()
		require.EqualValues(t, 2, alice.have)
		require.False(t, alice.rewind, "copies are no reason to go back")
		alice.part(p[0])
		require.Equal(t, 1, alice.rewinds, "it asks how far it has come")
		require.EqualValues(t, 2, alice.have)
		alice.rewinds, alice.rewind = 0, false
		alice.part(p[4])
		require.True(t, alice.rewind)
		require.EqualValues(t, 2, alice.have)
		require.Equal(t, 1, alice.rewinds)
		alice.part(p[5])
		alice.part(p[6])
		require.Equal(t, 1, alice.rewinds, "it knows")
		for i := 3; i < len(p); i++ {
			eve.part(q[i])
			alice.part(p[i])
		}
		require.EqualValues(t, len(p)-1, alice.have)
		one, err := os.ReadFile(filepath.Join(b.dir, "a"))
		require.NoError(t, err)
		require.True(t, bytes.Equal(other, one))
		b.has("a (2)", data)

		// What comes after the end is answered, and changes nothing.
		alice.begin()
		alice.part(p[0])
		require.EqualValues(t, len(p)-1, alice.have)
		alice.begin()
		alice.part(p[3])
		require.EqualValues(t, len(p)-1, alice.have)
		alice.control(filepart.Control{Op: filepart.Cancel})
		require.Len(t, b.saved(), 2)

		// A part of nothing: begin again, once.
		alice.id[5]++
		alice.begin()
		alice.part(p[3])
		require.True(t, alice.accepted)
		alice.part(p[4])
		require.Zero(t, alice.rewinds)
		require.Len(t, b.saved(), 2)
		require.Zero(t, b.dropped.Load())
	})
}

// TestFileLimits: transfers are bounded for each sender and in all, and end when
// they make no progress.
func TestFileLimits(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		b := r.receiver(bob, func(b *node) { b.policy.Transfers, b.policy.PerSender = 5, 2 })
		data := content(2 * part)
		var hands []*hand
		for from := range 4 {
			h := r.hand(t, testenv.NumberedIdentity(byte(10+from)), bob.Public())
			for n := range 3 {
				h = &hand{node: h.node, t: t, to: h.to, id: [16]byte{byte(n)}}
				h.begin()
				room := n < 2 && b.downloads() < 5
				h.part(parts("a", data)[0])
				require.Equal(t, room, h.accepted, "%d %d", from, n)
				require.Equal(t, !room, h.cancelled)
				if !room {
					e, _ := b.last()
					require.Equal(t, Event{Offer: Offer{From: h.key, Transfer: h.id, Name: "a", Size: 2 * part}, Err: ErrTooMany}, e)
				}
				hands = append(hands, h)
			}
		}
		require.Equal(t, 5, b.downloads())
		time.Sleep(20 * time.Hour)
		hands[0].part(parts("a", data)[1])
		time.Sleep(9 * time.Hour) // it is looked at four times a day
		synctest.Wait()
		require.Equal(t, 1, b.downloads(), "the one with progress")
		require.Equal(t, []string{"hidden"}, b.saved())
		require.True(t, hands[1].cancelled)
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		require.Zero(t, b.downloads())
		require.Empty(t, b.saved())
	})
}

// TestFileStrangers: however many strangers come, there is room for who is known, and
// for some strangers.
func TestFileStrangers(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		bob, friend := testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		b := r.receiver(bob, func(b *node) {
			b.policy.Transfers, b.policy.PerSender = 5, 3
			b.policy.Known = func(k crypto.PublicKey) bool { return k == friend.Public() }
		})
		offer := func(from *hand, n byte) bool {
			h := &hand{node: from.node, t: t, to: from.to, id: [16]byte{n}}
			h.begin()
			h.part(parts("a", content(2*part))[0])
			require.NotEqual(t, h.accepted, h.cancelled)
			return h.accepted
		}
		for n := range byte(4) {
			require.Equal(t, n < 2, offer(r.hand(t, testenv.NumberedIdentity(10+n), bob.Public()), 0), n)
		}
		known := r.hand(t, friend, bob.Public())
		for n := range byte(4) {
			require.Equal(t, n < 3, offer(known, n), n)
		}
		require.Equal(t, 5, b.downloads())
	})
}

// TestFileCancelFlood checks that cancellations do not pile up while the receiver is busy.
func TestFileCancelFlood(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		b := r.receiver(bob, nil)
		for range maxJobs {
			b.in.jobs.post(0, func() { <-b.in.life.Done() })
		}
		h := r.hand(t, testenv.NumberedIdentity(1), bob.Public())
		for range 10 {
			h.control(filepart.Control{Op: filepart.Cancel})
		}
		require.LessOrEqual(t, len(b.in.jobs.jobs), maxJobs+1)
	})
}

// TestFileStrays: who sends parts of nothing does not have it forgotten which files
// came.
func TestFileStrays(t *testing.T) {
	skipInRace(t)
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		b := r.receiver(bob, nil)
		f := source("a", content(part))
		f.Transfer = [16]byte{1}
		a := r.receiver(testenv.NumberedIdentity(1), nil)
		require.NoError(t, a.sendFile(t.Context(), bob.Public(), f))
		h := r.hand(t, testenv.NumberedIdentity(3), bob.Public())
		for n := range maxOutcomes + 1 {
			h.id = [16]byte{byte(n), byte(n >> 8)}
			h.part(filepart.Part{Index: 5})
		}
		require.NoError(t, a.sendFile(t.Context(), bob.Public(), f))
		require.Equal(t, []string{"a"}, b.saved())
		require.LessOrEqual(t, b.in.history.others.Len(), maxOutcomes)
	})
}

// TestFileDisk: what goes wrong with the disk ends the transfer, and others go on.
func TestFileDisk(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		b := r.receiver(bob, func(b *node) {
			save := b.policy.Accept
			b.policy.Accept = func(ctx context.Context, o Offer) (string, error) {
				if strings.HasPrefix(o.Name, "nowhere") {
					return filepath.Join(b.dir, "no", "such"), nil
				}
				return save(ctx, o)
			}
		})
		h := r.hand(t, testenv.NumberedIdentity(1), bob.Public())
		p := parts("a", content(3*part))
		next := func() {
			h.id[3]++
			h.begin()
		}
		h.part(parts("nowhere", nil)[0])
		require.True(t, h.cancelled)
		e, _ := b.last()
		require.ErrorIs(t, e.Err, os.ErrNotExist)

		next()
		h.part(p[0])
		require.True(t, h.accepted)
		require.NoError(t, b.in.active[key{h.key, h.id}].file.file.Close())
		h.part(p[1])
		require.True(t, h.cancelled)
		e, _ = b.last()
		require.ErrorIs(t, e.Err, os.ErrClosed)
		require.Empty(t, b.saved())

		next()
		name := filepath.Join(b.dir, PartialName(h.key, h.id))
		testenv.Symlink(t, "/dev/null", name)
		h.part(p[0])
		require.True(t, h.cancelled)
		e, _ = b.last()
		require.ErrorContains(t, e.Err, "not a regular file")
	})
}

func TestPositionIsReportedForSeveralParts(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		bob := testenv.NumberedIdentity(2)
		r.receiver(bob, nil)
		alice, p := r.hand(t, testenv.NumberedIdentity(1), bob.Public()), parts("a", content(12*part))
		at := func() position {
			synctest.Wait()
			at, err := alice.poll(12)
			require.NoError(t, err)
			at.limit = 0
			return at
		}
		for i := range int64(7) {
			alice.part(p[i])
			require.Equal(t, position{have: i - i%partsPerReport}, at())
		}
		time.Sleep(reportDelay)
		require.Equal(t, position{have: 6}, at())

		alice.part(p[7])
		alice.part(p[9])
		require.Equal(t, position{have: 7, rewind: true}, at(), "a gap is reported at once")
	})
}

func TestAbandonedTransfersYield(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		b := r.receiver(bob, func(n *node) { n.policy.PerSender, n.policy.Transfers = 2, 2 })
		a := r.hand(t, alice, bob.Public())
		for i := range byte(2) {
			a.id = [16]byte{i + 1}
			a.part(parts("killed", content(3*part))[0])
		}
		require.ErrorIs(t, a.sendFile(t.Context(), bob.Public(), source("early", content(2))), ErrTooMany)

		time.Sleep(abandonedAfter)
		require.NoError(t, a.sendFile(t.Context(), bob.Public(), source("late", content(2))))
		require.Equal(t, []string{"hidden", "late"}, b.saved(), "only one transfer has yielded")
	})
}
