package direct

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// A puppet is a Finder that leaves the dialer's side of attempts to the test.
type puppet struct {
	routes  chan routing.Route
	route   routing.Route
	control *channel.Channel
}

func (p *puppet) Listen([16]byte, chan<- struct{}) {}
func (p *puppet) Dial(r routing.Route)             { p.routes <- r }
func (p *puppet) Close()                           {}

// connectPuppet opens a channel from Alice to Bob, and the control channel of an attempt.
func (r *rig) connectPuppet(t *testing.T) (p *puppet, a, b *channel.Channel) {
	p = &puppet{routes: make(chan routing.Route, 1)}
	r.alice.mux = channel.New(r.alice.Client, &channel.Options{Direct: routing.NewPlugin(func(routing.Mux) routing.Finder { return p })})
	a, b = r.connect(t)
	p.route = <-p.routes
	time.Sleep(firstAttemptDelay)
	var err error
	p.control, err = p.dial(t, r)
	require.NoError(t, err)
	return p, a, b
}

func (p *puppet) dial(t *testing.T, r *rig) (*channel.Channel, error) {
	_, theirs := p.route.Endpoints()
	return channel.New(r.alice.Client, nil).Dial(t.Context(), r.bob.Key(), service(theirs))
}

// connect negotiates with an offer that edit has changed.
func (p *puppet) connect(t *testing.T, r *rig, edit func(ours, theirs *message)) (*carrier, error) {
	s, err := openSite(t.Context(), r.alice.host, new(endpoint.Conn), true)
	require.NoError(t, err)
	defer s.close()
	ours := message{kind: kindOffer, hash: s.hash(), candidates: s.candidates}
	ours.endpoint, _ = p.route.Endpoints()
	edit(&ours, new(message))
	require.NoError(t, sendMessage(t.Context(), p.control, ours))
	a := &attempt{route: p.route, control: p.control}
	roundTrip, err := a.lead(t.Context())
	require.NoError(t, err)
	edit(new(message), a.theirs)
	return s.connect(t.Context(), a.theirs, roundTrip)
}

func TestAttemptNeedsARecentChannel(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		p, a, _ := r.connectPuppet(t)
		c, err := p.connect(t, r, func(_, _ *message) {})
		require.NoError(t, err)
		defer c.Close()
		expectBusy := func(endpoint [16]byte) {
			control, err := p.dial(t, r)
			require.NoError(t, err)
			require.NoError(t, sendMessage(t.Context(), control, message{kind: kindOffer, endpoint: endpoint}))
			_, err = receiveMessage(t.Context(), control, kindBusy)
			require.NoError(t, err)
		}
		expectBusy([16]byte{1})
		require.NoError(t, a.Close())
		time.Sleep(55 * time.Second)
		p.control, err = p.dial(t, r)
		require.NoError(t, err)
		c, err = p.connect(t, r, func(_, _ *message) {})
		require.NoError(t, err)
		defer c.Close()
		time.Sleep(10 * time.Second)
		ours, _ := p.route.Endpoints()
		expectBusy(ours) // a path is not enough
		require.Equal(t, 4, r.lan.portsOpened())
	})
}

func TestStrayRecordsDoNotFillTheRelayConnection(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		p, _, _ := r.connectPuppet(t)
		c, err := p.connect(t, r, func(_, _ *message) {})
		require.NoError(t, err)
		defer c.Close()
		both(r.relay, relaytest.Faults{Delay: relayDelay, Bandwidth: 20 << 10})
		f := frame.Channel{Recipient: r.bob.Key(), Kind: frame.ChannelRecord, Body: make([]byte, 100)}
		f.From, f.To = p.route.Endpoints()
		for range 1000 {
			require.NoError(t, c.Send(f.Append(nil)))
		}
		started := time.Now()
		r.connect(t)
		require.Less(t, time.Since(started), time.Second)
	})
}

func TestMalformedMessagesEndOnlyTheAttempt(t *testing.T) {
	for name, messages := range map[string]func(offer []byte) [][]byte{
		"empty":               func([]byte) [][]byte { return [][]byte{nil} },
		"half a candidate":    func(offer []byte) [][]byte { return [][]byte{append(offer, 1)} },
		"too many candidates": func(offer []byte) [][]byte { return [][]byte{append(offer, make([]byte, 9*candidateSize)...)} },
		"out of order":        func(offer []byte) [][]byte { return [][]byte{offer, offer} },
		"silence":             func(offer []byte) [][]byte { return [][]byte{offer} },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				p, a, b := r.connectPuppet(t)
				offer := message{kind: kindOffer}
				offer.endpoint, _ = p.route.Endpoints()
				for _, m := range messages(offer.encode()) {
					require.NoError(t, p.control.Send(t.Context(), m))
				}
				if time.Sleep(time.Second); name == "silence" {
					time.Sleep(negotiationTimeout)
				}
				require.ErrorIs(t, p.control.Err(), channel.ErrAborted)
				require.Empty(t, r.lan.dials())
				echo(t, a, b)
			})
		})
	}
}

func TestRefusedCandidates(t *testing.T) {
	refused := []string{
		"127.0.0.1:2000", "[::1]:2000", "0.0.0.0:2000", "[::]:2000", "169.254.169.254:2000", "[fe80::1]:2000",
		"224.0.0.1:2000", "[ff02::1]:2000", "255.255.255.255:2000", "10.0.0.1:2000", "192.168.2.1:2000", "100.64.0.1:2000",
		"[fd00::1]:2000", "[::ffff:127.0.0.1]:2000", "[64:ff9b::10.0.0.1]:2000", "[2002:7f00:1::]:2000", "168.63.129.16:2000",
		"198.51.100.1:1023", "192.168.1.9:22",
	}
	for some := range slices.Chunk(refused, maxCandidates-3) {
		inRig(t, func(t *testing.T, r *rig) {
			allowed := []string{"192.168.1.9:1024", "198.51.100.1:1024", "[2001:db8::1]:2000"}
			p, _, _ := r.connectPuppet(t)
			_, err := p.connect(t, r, func(ours, theirs *message) {
				ours.candidates, theirs.candidates = nil, nil
				for _, c := range slices.Concat(some, allowed) {
					ours.candidates = append(ours.candidates, netip.MustParseAddrPort(c))
				}
			})
			require.Error(t, err)
			var dialed []string
			for _, c := range r.lan.dials() {
				dialed = append(dialed, c.String())
			}
			require.ElementsMatch(t, slices.Repeat(allowed, 4), dialed)
		})
	}
}

func TestWrongCertificate(t *testing.T) {
	for name, edit := range map[string]func(ours, theirs *message){
		"of the dialer":   func(ours, _ *message) { ours.hash[0]++ },
		"of the listener": func(_, theirs *message) { theirs.hash[0]++ },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				p, a, b := r.connectPuppet(t)
				if c, err := p.connect(t, r, edit); err == nil { // in TLS 1.3 the client finishes first
					defer c.Close()
				}
				require.ErrorContains(t, (<-r.bob.changes).Err, "no direct connection could be made")
				echo(t, a, b)
			})
		})
	}
}

func TestMalformedFramesEndOnlyThePath(t *testing.T) {
	for name, edit := range map[string]func(*frame.Channel) (size int){
		"oversized":        func(*frame.Channel) int { return frame.MaxChannelPayload + 1 },
		"short":            func(*frame.Channel) int { return 5 },
		"not a record":     func(f *frame.Channel) int { f.Kind = frame.ChannelBounce; return 200 },
		"another sender":   func(f *frame.Channel) int { f.From[0]++; return 200 },
		"another endpoint": func(f *frame.Channel) int { f.To[0]++; return 200 },
		"another key":      func(f *frame.Channel) int { f.Recipient[0]++; return 200 },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				p, a, b := r.connectPuppet(t)
				c, err := p.connect(t, r, func(_, _ *message) {})
				require.NoError(t, err)
				defer c.Close()
				r.bob.expect(t, nil)
				f := frame.Channel{Recipient: r.bob.Key(), Kind: frame.ChannelRecord, Body: make([]byte, frame.MaxChannelPayload)}
				f.From, f.To = p.route.Endpoints()
				size := edit(&f)
				_ = c.Send(f.Append(nil)[:size]) // Bob may close the connection first
				r.bob.expect(t, routing.ErrMalformed)
				echo(t, a, b)
			})
		})
	}
}

func TestNewerPathReplacesTheOlder(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		p, _, b := r.connectPuppet(t)
		older, err := p.connect(t, r, func(_, _ *message) {})
		require.NoError(t, err)
		defer older.Close()
		r.bob.expect(t, nil)
		p.control, err = p.dial(t, r)
		require.NoError(t, err)
		newer, err := p.connect(t, r, func(_, _ *message) {})
		require.NoError(t, err)
		go p.route.Carry(context.Background(), newer, func() {})
		r.bob.expect(t, nil)
		_, err = io.Copy(io.Discard, older.socket)
		require.NoError(t, err, "it is closed")

		r.lan.setFirewall(true)
		p.control, err = p.dial(t, r)
		require.NoError(t, err)
		_, err = p.connect(t, r, func(_, _ *message) {})
		require.Error(t, err)
		time.Sleep(time.Second)
		require.True(t, b.Path().Direct, "a failed attempt leaves it in place")
		require.Empty(t, r.bob.changes)
	})
}

func FuzzDecodeMessage(f *testing.F) {
	f.Add([]byte{byte(kindGo)})
	f.Add((&message{kind: kindOffer, candidates: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:2000")}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := decodeMessage(b); ok {
			require.Equal(t, b, m.encode())
			require.LessOrEqual(t, len(m.candidates), maxCandidates)
		}
	})
}

func FuzzReadFrame(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x02hi\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if payload, err := readFrame(bytes.NewReader(b), nil); err == nil {
			require.True(t, bytes.HasPrefix(b, append(binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload...)))
			require.LessOrEqual(t, len(payload), frame.MaxChannelPayload)
		}
	})
}
