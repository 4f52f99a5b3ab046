//go:build long || medium

package adversary

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

// A roamer is a client whose first connection goes through a network, and whose later ones do not.
type roamer struct {
	*client.Client
	disconnects atomic.Int32
}

func (r *rig) roamer(medium string, who byte, first *relaytest.Network) *roamer {
	c := new(roamer)
	dials := []transport.Dialer{r.over(medium, first), r.over(medium, relaytest.NewNetwork(r.t, 1))}
	var err error
	c.Client, err = client.New(r.t.Context(), &client.Config{
		Identity: testenv.NumberedIdentity(who), Logger: slog.New(slog.DiscardHandler), AcceptUnsealed: true,
		Dial:  func(ctx context.Context) (transport.Conn, error) { return dials[min(c.disconnects.Load(), 1)](ctx) },
		Trace: &client.Trace{Disconnected: func(error, time.Duration) { c.disconnects.Add(1) }},
	})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

var blackHole = relaytest.Faults{BlackHole: true}

func TestWaitingClientNoticesADeadLink(t *testing.T) {
	testenv.Long(t)
	for _, medium := range []string{"ws", "tcp"} {
		for _, what := range []string{"letter", "request", "typing", "upload", "listener"} {
			t.Run(medium+"/"+what, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					r, n := newRig(t), relaytest.NewNetwork(t, 1)
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
					defer cancel()
					a, b := r.roamer(medium, alice, n), r.roamer(medium, bob, relaytest.NewNetwork(t, 1))
					aliceKey, bobKey := testenv.NumberedIdentity(alice).Public(), testenv.NumberedIdentity(bob).Public()
					aliceMux, bobMux := channel.New(a.Client, nil), channel.New(b.Client, nil)
					limit := 15 * time.Second
					var wait func() error
					switch what {
					case "letter":
						wait = func() error { _, err := a.Send(ctx, bobKey, client.Text("hello"), client.Clear()); return err }
					case "request":
						wait = func() error { _, err := a.JoinRoom(ctx, "room"); return err }
					case "listener":
						_, err := aliceMux.Listen(ctx, "test", channel.AllowAll)
						require.NoError(t, err)
						wait = func() error { _, err := bobMux.Dial(ctx, aliceKey, "test"); return err }
						limit = 25 * time.Second
					default:
						l, err := bobMux.Listen(ctx, "test", channel.AllowAll)
						require.NoError(t, err)
						out, err := aliceMux.Dial(ctx, bobKey, "test")
						require.NoError(t, err)
						in, err := l.Accept(ctx)
						require.NoError(t, err)
						message := []byte("x")
						wait = func() error {
							require.NoError(t, out.Send(ctx, message))
							_, err := in.Receive(ctx)
							return err
						}
						if what == "upload" {
							message, limit = make([]byte, 256<<10), 20*time.Second
						}
						for range 16 {
							require.NoError(t, wait())
							time.Sleep(200 * time.Millisecond)
						}
					}
					if what != "upload" {
						time.Sleep(time.Minute)
					}
					n.Set(blackHole, blackHole)
					start := time.Now()
					require.NoError(t, wait())
					require.Less(t, time.Since(start), limit)
					require.EqualValues(t, 1, a.disconnects.Load())
				})
			})
		}
	}
}

// The link is fast at first, so nothing warns the client.
func TestWaitingOnASlowLinkIsNoAlarm(t *testing.T) {
	for _, medium := range []string{"ws", "wss", "tcp"} {
		t.Run(medium, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				n := relaytest.NewNetwork(t, 1)
				c := newRig(t).roamer(medium, alice, n)
				arrived := make(chan struct{}, 1)
				go c.Handle(t.Context(), func(context.Context, *client.Letter) error { arrived <- struct{}{}; return nil })
				echo := func(size int) {
					_, err := c.Send(t.Context(), testenv.NumberedIdentity(alice).Public(), client.Raw(make([]byte, size)), client.Clear(), client.NoWait())
					require.NoError(t, err)
					_, err = c.JoinRoom(t.Context(), time.Now().Format("150405"))
					require.NoError(t, err)
					<-arrived
					time.Sleep(10 * time.Second)
				}
				echo(1 << 20)
				slow := relaytest.Faults{Bandwidth: 8000, Delay: 300 * time.Millisecond, Buffer: 8 << 20}
				n.Set(slow, slow)
				for _, size := range []int{100, 100 << 10, 1 << 20, 100} {
					echo(size)
				}
				require.Zero(t, c.disconnects.Load())
			})
		})
	}
}

func TestOutgoingDataDoesNotKeepADeadClient(t *testing.T) {
	testenv.Long(t)
	for _, medium := range []string{"browser", "tcp"} {
		// At the higher rate, over 64 KiB may lie between two PINGs over TCP.
		for rate, limit := range map[int]int{2500: 100, 25_000: 175} {
			bubble(t, func(t *testing.T) {
				r, n := newRig(t), relaytest.NewNetwork(t, 1)
				member := loginOver(t, medium, r.over(medium, n), alice)
				go func() {
					for err := error(nil); err == nil; {
						_, err = member.Receive()
					}
				}()
				sender := r.roamer("ws", bob, relaytest.NewNetwork(t, 1))
				request := frame.AppendRequest(nil, 1, []byte(`{"t":"subscribe","topic":"news"}`))
				require.NoError(t, member.Send(t.Context(), &frame.Brep{Type: frame.TypeRequest, Payload: request}))
				publish := func(seconds int) {
					for range seconds {
						_, err := sender.Publish(t.Context(), "news", make([]byte, rate))
						require.NoError(t, err)
						time.Sleep(time.Second)
					}
				}
				publish(100)
				require.Equal(t, 2, r.server.Stats().Sessions)
				n.Set(blackHole, blackHole)
				publish(limit)
				require.Equal(t, 1, r.server.Stats().Sessions, "%s at %d bytes a second", medium, rate)
			})
		}
	}
}
