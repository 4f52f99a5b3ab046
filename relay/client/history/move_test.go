package history

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

const newURL = "wss://new.example"

// A relocation is Ann's move of the group from a world's relay to another.
type relocation struct {
	from, to *world
	former   *person // Ann's other device, which stays at the former relay
}

// relocate takes Ann to a new relay, and moves the group without announcing that.
func (w *world) relocate() *relocation {
	to := &world{T: w.T, store: newStore(w.T), state: inbox.NewMemoryState(nil), id: w.id, ann: w.ann}
	to.dialect = brep.Dialect{Identity: testenv.Identity(w), Logs: true}
	to.start()
	w.Cleanup(func() { to.stop() })
	w.ann.open(nil)
	synctest.Wait()
	w.ann.goTo(to)
	require.NoError(w, w.ann.group().Move(w.Context()))
	former := &person{w: w, identity: w.ann.identity, network: w.ann.network, dropped: make(chan error, 100)}
	return &relocation{from: w, to: to, former: former.connect()}
}

func (p *person) goTo(w *world) {
	p.Close()
	synctest.Wait()
	p.w = w
	p.connect()
}

func (r *relocation) tryAnnounce(url string) ([]crypto.PublicKey, error) {
	return r.to.ann.group().AnnounceMove(r.to.Context(), r.former.Client, url)
}

func (r *relocation) announce(removed ...crypto.PublicKey) *relocation {
	r.to.Helper()
	got, err := r.tryAnnounce(newURL)
	require.NoError(r.to, err)
	require.Equal(r.to, removed, got)
	return r
}

func (r *relocation) requireMoved(err error) {
	r.to.Helper()
	var moved *client.MovedError
	require.ErrorAs(r.to, err, &moved)
	require.ErrorIs(r.to, err, client.ErrGroupElsewhere)
	require.Equal(r.to, client.MovedError{URL: newURL, RelayKey: r.to.dialect.Identity.Public()}, *moved)
}

// rewriting makes a client get the relay's frames as edit leaves them.
func rewriting(edit func(*frame.Brep)) func(*client.Config) {
	return func(c *client.Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := dial(ctx)
			if err != nil {
				return nil, err
			}
			return rewritingConn{conn, edit}, nil
		}
	}
}

type rewritingConn struct {
	transport.Conn
	edit func(*frame.Brep)
}

func (c rewritingConn) Read() (transport.Kind, []byte, error) {
	kind, b, err := c.Conn.Read()
	if f, malformed := frame.DecodeBrep(bytes.Clone(b)); malformed == nil {
		c.edit(&f)
		b = f.Append(nil)
	}
	return kind, b, err
}

func TestMoveEndsWritingButNotReading(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ctx := w.Context()
		log, doc := w.bob.open(nil), w.bob.open(document)
		w.write(log, "one two")
		w.write(doc, "edit")
		last := w.expect(log, Cursor{}, "one two")
		idle := w.follow(log)
		r := w.relocate().announce().announce()

		for _, f := range []*follower{idle, w.follow(log)} {
			got, err := f.result()
			require.Equal(w, "one two", got)
			r.requireMoved(err)
		}
		r.requireMoved(log.Append(ctx, []byte("late")))
		r.requireMoved(doc.Snapshot(ctx, w.expect(doc, Cursor{}, "edit").Cursor(), []byte("state")))
		for range 3 { // the attempts must not reach an admin serial that lifts the move
			r.requireMoved(r.former.group().SetAdmins(ctx, w.bob.key()))
		}
		_, err := r.former.group().NewLink(ctx, client.LinkOptions{})
		r.requireMoved(err)

		require.NoError(w, log.Delete(ctx, last.ID))
		w.expect(log, Cursor{}, "one DELETED")
		require.NoError(w, r.former.open(nil).Erase(ctx))

		w.restart(w.store.backup(w.T))
		w.bob.goTo(w)
		w.bob.open(nil)
		r.requireMoved(w.bob.group().Err())

		w.bob.goTo(r.to)
		w.write(w.ann.open(nil), "three")
		w.write(w.bob.open(nil), "four")
		w.expect(w.bob.open(nil), Cursor{}, "three four")
		w.bob.goTo(w)
		_, err = Open(ctx, w.bob.group(), "notes", nil)
		r.requireMoved(err)
	})
}

func TestMoveIsLifted(t *testing.T) {
	for _, knowsMove := range []bool{true, false} {
		inWorld(t, nil, func(w *world) {
			log := w.bob.open(nil)
			w.write(log, "one")
			r := w.relocate().announce()
			r.requireMoved(log.Append(w.Context(), []byte("refused")))
			backup := w.store.backup(w.T)
			if knowsMove {
				r.former.Close()
				w.ann.goTo(w)
				require.NoError(w, w.ann.group().Move(w.Context()))
			} else {
				require.NoError(w, r.former.group().Move(w.Context()))
				_, err := r.tryAnnounce(newURL)
				require.ErrorContains(w, err, "outdated")
			}
			synctest.Wait()
			require.NoError(w, w.bob.group().Err())
			w.write(log, "two")
			w.followed(w.follow(log), "one two")

			w.restart(backup) // the members' roster lifts the move again
			w.write(log, "three")
		})
	}
}

func TestAnnounceMoveRepeatsRemovals(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, nil, func(w *world) {
		eve := w.member()
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		r := w.relocate()
		require.NoError(w, w.bob.group().Remove(w.Context(), eve.key()))
		removed, err := r.tryAnnounce(newURL)
		require.NoError(w, err)
		require.Equal(w, []crypto.PublicKey{eve.key()}, removed)

		cat := r.to.member()
		removed, _ = r.tryAnnounce(newURL)
		require.Empty(w, removed)
		require.Equal(w, []crypto.PublicKey{w.bob.key(), cat.key()}, w.ann.group().Members())
		w.bob.goTo(r.to)
		w.write(w.bob.open(nil), "one")
		w.expect(w.ann.open(nil), Cursor{}, "one")
	})
}

func TestAnnounceMoveRepeatsDismissals(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		r := w.relocate()
		require.NoError(w, r.former.group().SetAdmins(w.Context()))
		r.announce()
		require.Empty(w, w.ann.group().Admins())
		r.requireMoved(w.bob.open(nil).Append(w.Context()))
	})
}

func TestAnnounceMoveOutranksAnAppointment(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		r := w.relocate()
		require.NoError(w, r.former.group().SetAdmins(w.Context(), w.bob.key()))
		r.announce()
		r.requireMoved(w.bob.open(nil).Append(w.Context()))
	})
}

func TestMoveLeavesAdminsQuiet(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		leaver := w.member()
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		w.relocate().announce()
		var warnings bytes.Buffer
		w.bob.Close()
		w.bob.connect(func(c *client.Config) {
			c.Logger = slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		require.NoError(w, leaver.group().Leave(w.Context()))
		time.Sleep(10 * time.Minute)
		w.bob.Close()
		require.Empty(w, warnings.String())
		require.Empty(w, w.bob.dropped)
	})
}

func TestFalseMoveIsNotFollowed(t *testing.T) {
	cases := map[string]struct {
		edit func(*roster.Move)
		want string
	}{
		"forged":        {func(*roster.Move) {}, "not signed"},
		"outdated":      {func(m *roster.Move) { m.Serial = 0 }, "outdated"},
		"another group": {func(m *roster.Move) { m.Group[0]++ }, "another group"},
		"another relay": {func(m *roster.Move) { m.From[0]++ }, "or relay"},
	}
	for name, c := range cases {
		inWorld(t, nil, func(w *world) {
			w.bob.open(nil)
			m := roster.Move{
				Owner: w.ann.key(), Group: w.id, From: w.dialect.Identity.Public(), To: w.bob.key(), Serial: 9, URL: newURL,
			}
			c.edit(&m)
			signer := w.ann.identity
			if name == "forged" {
				signer = w.dialect.Identity
			}
			w.bob.Close()
			w.bob.connect(rewriting(func(f *frame.Brep) {
				f.Payload = bytes.Replace(f.Payload, []byte(`"move":""`), fmt.Appendf(nil, `"move":"%x"`, m.Sign(signer)), 1)
				if f.Type == frame.TypeLogReply {
					f.Payload[0] |= logs.Moved
				}
			}))
			_, err := Open(w.Context(), w.bob.group(), "notes", nil)
			require.ErrorContains(w, err, c.want, name)
			require.NotErrorIs(w, err, client.ErrGroupElsewhere)
			require.NoError(w, w.bob.group().Err())
			w.bob.goTo(w)
			w.write(w.bob.open(nil), "one")
		})
	}
}

func TestLateAnnouncementSparesNewcomers(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		eve := w.member()
		r := w.relocate()
		cat := r.to.member()
		require.NoError(w, w.ann.group().Move(w.Context()), "a repeat takes nobody along")
		require.NoError(w, r.former.group().Remove(w.Context(), eve.key()))
		w.ann.goTo(r.to)
		r.announce(eve.key())
		require.Equal(w, []crypto.PublicKey{w.bob.key(), cat.key()}, w.ann.group().Members())
	})
}

func TestOnlyAuthorsAndTheOwnerDeleteAfterAMove(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		anns := w.post(w.ann.open(nil), "one")
		log := w.bob.open(nil)
		second, third := w.post(log, "two"), w.post(log, "three")
		r := w.relocate().announce()
		require.ErrorIs(w, log.Delete(w.Context(), anns), errAdminAfterMove)

		ignoringMove := w.bob.session(rewriting(func(f *frame.Brep) {
			if f.Type == frame.TypeLogReply {
				f.Payload[0] &^= logs.Moved
			}
		}))
		require.ErrorAs(w, ignoringMove.open(nil).Delete(w.Context(), anns), new(*client.RefusedError))

		require.NoError(w, log.Delete(w.Context(), second))
		require.NoError(w, r.former.open(nil).Delete(w.Context(), third))
	})
}
