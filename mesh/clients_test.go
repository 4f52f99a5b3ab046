package mesh

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	relayclient "github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// user logs a Client of relay/client in.
func (n *node) user(id *crypto.Identity, set ...func(*relayclient.Config)) *relayclient.Client {
	n.w.t.Helper()
	cfg := &relayclient.Config{Identity: id, Dial: n.net.Dial, Logger: slog.New(slog.DiscardHandler)}
	for _, f := range set {
		f(cfg)
	}
	c, err := relayclient.New(context.Background(), cfg)
	require.NoError(n.w.t, err)
	n.w.t.Cleanup(func() { _ = c.Close() })
	return c
}

// letter waits for the next letter of a Client's.
func letter(t testing.TB, c *relayclient.Client) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	for l, err := range c.Messages(ctx) {
		require.NoError(t, err)
		return l.Text()
	}
	return ""
}

// Two Clients on two relays find each other through the owners of their keys, and what
// they send is read.
func TestClients(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "c"), w.start("b", "c")
		w.start("c", "")
		settle()
		ann, bob := a.user(testenv.NumberedIdentity(1)), b.user(testenv.NumberedIdentity(2))
		time.Sleep(time.Second)
		for _, x := range []struct {
			from, to *relayclient.Client
			key      crypto.PublicKey
		}{{ann, bob, testenv.NumberedIdentity(2).Public()}, {bob, ann, testenv.NumberedIdentity(1).Public()}} {
			got := make(chan string, 1)
			go func() { got <- letter(t, x.to) }()
			r, err := x.from.Send(t.Context(), x.key, relayclient.Text("hello"), relayclient.Until(relayclient.Read))
			require.NoError(t, err)
			require.Equal(t, relayclient.Read, r.Status)
			require.Equal(t, "hello", <-got)
		}
		a.mesh.exec.Lock()
		p, known := a.parts().locate.Cache.Get(testenv.NumberedIdentity(2).Public(), time.Now())
		a.mesh.exec.Unlock()
		require.True(t, known && p.Attached && p.Relay == b.id.Public(), "%+v", p)
		w.balanced()
	})
}

// A sealed letter is stored at the sender's relay instead.
func TestHandedIsTheResultAtARelayInMemory(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", ""), w.start("b", "a", func(c *Config) { c.Durable = false })
		settle()
		ann := a.user(testenv.NumberedIdentity(1))
		bob := b.user(testenv.NumberedIdentity(2), func(c *relayclient.Config) { c.AcceptUnsealed = true })
		settle()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, err := ann.Send(ctx, bob.Key(), relayclient.Text("job"), relayclient.Signed(), relayclient.Until(relayclient.Stored))
		require.NoError(t, err)
		require.Equal(t, relayclient.Handed, r.Status)
		require.NoError(t, ann.Flush(ctx))
		require.Equal(t, "job", letter(t, bob))
	})
}

// Mail that waits at one relay comes to a Client that logs in at another, for as long
// as it stays there.
func TestMailToClient(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "b")
		w.start("b", "")
		c := w.start("c", "b")
		settle()
		ann := a.user(testenv.NumberedIdentity(1))
		bob := testenv.NumberedIdentity(2)
		for _, text := range []string{"one", "two"} {
			r, err := ann.Send(t.Context(), bob.Public(), relayclient.Text(text))
			require.NoError(t, err)
			require.Equal(t, relayclient.Stored, r.Status)
		}
		there := c.user(bob)
		require.Equal(t, "one", letter(t, there))
		require.Equal(t, "two", letter(t, there))
		time.Sleep(5 * time.Hour) // many attachments later
		r, err := ann.Send(t.Context(), bob.Public(), relayclient.Text("three"))
		require.NoError(t, err)
		require.Equal(t, relayclient.Stored, r.Status)
		require.Equal(t, "three", letter(t, there))
		w.balanced()
	})
}

// A secondary session gets receipts and file controls across the mesh wherever its primary session
// is, and attracts no mail.
func TestSecondarySession(t *testing.T) {
	testenv.Medium(t)
	for _, primaryAt := range []string{"nowhere", "a", "b", "c"} {
		t.Run(primaryAt, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				nodes := map[string]*node{"a": w.start("a", "bc"), "b": w.start("b", "c"), "c": w.start("c", "")}
				settle()
				annID, bobID := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
				bob := nodes["b"].user(bobID, func(c *relayclient.Config) {
					c.Files = &relayclient.FilePolicy{Accept: relayclient.SaveTo(t.TempDir(), relayclient.SaveLimits{})}
				})
				ann := nodes["a"].user(annID, func(c *relayclient.Config) { c.Secondary = true })
				_, err := bob.Send(t.Context(), annID.Public(), relayclient.Text("waits"))
				require.NoError(t, err)
				settle()
				require.Equal(t, 1, nodes["b"].stored())
				if n := nodes[primaryAt]; n != nil {
					require.Equal(t, "waits", letter(t, n.user(annID)))
				}

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				go bob.Handle(ctx, func(context.Context, *relayclient.Letter) error { return nil })
				_, err = ann.Send(ctx, bobID.Public(), relayclient.Text("x"), relayclient.Until(relayclient.Read))
				require.NoError(t, err)
				file := relayclient.FileSource{Name: "f", Size: 1 << 20, Content: bytes.NewReader(make([]byte, 1<<20))}
				require.NoError(t, ann.SendFile(ctx, bobID.Public(), file))
				w.balanced()
			})
		})
	}
}

func TestMailReachesWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{15 * time.Minute, 5 * time.Hour, -45 * time.Minute} {
		bubble(t, func(t *testing.T, w *world) {
			a, b := w.start("a", "b"), w.start("b", "")
			settle()
			id := testenv.NumberedIdentity(2)
			_, err := a.user(testenv.NumberedIdentity(1)).Send(t.Context(), id.Public(), relayclient.Text("x"))
			require.NoError(t, err)
			start := time.Now()
			bob := b.user(id, func(c *relayclient.Config) { c.Now = func() time.Time { return time.Now().Add(skew) } })
			require.Equal(t, "x", letter(t, bob))
			require.Less(t, time.Since(start), 5*time.Second)
		})
	}
}

func TestResealAcrossRelays(t *testing.T) {
	for name, o := range map[string]struct{ secondary, away bool }{
		"primary": {}, "secondary": {secondary: true}, "recipient away": {away: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, b := w.start("a", "b"), w.start("b", "")
				settle()
				id, keys := testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
				bob := a.user(id, func(c *relayclient.Config) { c.Store = inbox.NewMemoryState(nil) })
				settle()
				require.NoError(t, bob.Close())
				ann := a.user(testenv.NumberedIdentity(1), func(c *relayclient.Config) {
					c.Secondary = o.secondary
					c.MessageRate, c.MessageBurst = 0.2, 1 // bob can leave before she has resealed
				})
				unreadable := make(chan error, 10)
				newKeys := func(c *relayclient.Config) {
					c.Store = keys
					c.Trace = &relayclient.Trace{Dropped: func(_ crypto.PublicKey, err error) { unreadable <- err }}
				}
				time.Sleep(time.Minute)
				_, err := ann.Send(t.Context(), id.Public(), relayclient.Text("x"))
				require.NoError(t, err)
				bob = b.user(id, newKeys)
				if o.away {
					time.Sleep(3 * time.Second)
					require.NotEmpty(t, unreadable)
					require.NoError(t, bob.Close())
					time.Sleep(time.Minute)
					bob = b.user(id, newKeys)
				}
				require.Equal(t, "x", letter(t, bob))
				require.NotEmpty(t, unreadable)
				settle()
				if !o.secondary { // or the notice waits there for ann's primary session
					require.Zero(t, b.stored(), "the unreadable copy was replaced")
				}
				w.balanced()
			})
		})
	}
}

func TestBlockedSenderHoldsUpNoMail(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		bob, stranger := testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		require.NoError(t, b.user(bob, func(c *relayclient.Config) { c.Secondary = true }).Block(t.Context(), stranger.Public()))
		_, err := a.user(stranger).Send(t.Context(), bob.Public(), relayclient.Raw(make([]byte, handoff.MaxLeasedBytes)))
		require.NoError(t, err)
		_, err = a.user(testenv.NumberedIdentity(1)).Send(t.Context(), bob.Public(), relayclient.Text("from a friend"))
		require.NoError(t, err)
		start := time.Now()
		require.Equal(t, "from a friend", letter(t, b.user(bob)))
		require.Less(t, time.Since(start), 5*time.Second)
	})
}

func TestClientDiscoversRelays(t *testing.T) {
	for name, linkedLater := range map[string]bool{"listed at login": false, "linked later": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, b, id := w.start("a", ""), w.start("b", "a"), testenv.NumberedIdentity(2)
				if linkedLater {
					w.part("c")
				}
				c := w.start("c", "a")
				settle()
				bob := a.user(id, func(cfg *relayclient.Config) {
					cfg.Discover = func(url string) transport.Dialer {
						return map[string]transport.Dialer{addressFor("c"): c.net.Dial}[url]
					}
				})
				settle()
				w.part("")
				time.Sleep(3 * time.Minute)
				a.kill()
				_, err := b.user(testenv.NumberedIdentity(1)).Send(t.Context(), id.Public(), relayclient.Text("hello"))
				require.NoError(t, err)
				require.Equal(t, "hello", letter(t, bob))
				require.True(t, c.srv.Online(locate.AddressOf(id.Public())))
			})
		})
	}
}
