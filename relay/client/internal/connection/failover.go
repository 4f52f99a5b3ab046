package connection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/transport"
)

const (
	maxDiscovered = 16

	// headStart is how long a relay may take to answer before less preferred ones are probed too.
	headStart = 3 * time.Second
)

// A relayList chooses the relay for each connection. It belongs to the goroutine of Keeper.Run.
type relayList struct {
	cfg        *Config
	configured []*destination
	discovered []*destination
}

// A destination is a relay to connect to.
type destination struct {
	Relay
	discovered bool

	// token is Config.Token if this relay may see it, and otherwise empty.
	token string

	// unnamed is set for Config.First if that has no address.
	unnamed bool

	// failures counts the failed or short sessions here since a session last lasted at any relay.
	failures int

	// hopeless is set if the last attempt ended in a permanent error.
	hopeless bool
}

// rank orders relays by preference, the lowest first.
func (d *destination) rank() int {
	if d.discovered {
		return 2*d.failures + 1
	}
	return 2 * d.failures
}

// refuses reports whether another attempt to log in at d would fail like the one that ended with err.
func (d *destination) refuses(err error) bool {
	return isPermanent(err) || d.token != "" && errors.Is(err, transport.ErrUnauthorized)
}

func newRelayList(cfg *Config) *relayList {
	l := &relayList{cfg: cfg}
	if first := cfg.First; first.Dial != nil {
		first.Address = cmp.Or(first.Address, "relay")
		l.configured = append(l.configured, &destination{Relay: first, token: cfg.Token, unnamed: cfg.First.Address == ""})
	}
	for _, r := range cfg.Relays {
		l.configured = append(l.configured, l.further(r))
	}
	return l
}

// further returns the destination of a relay other than Config.First.
func (l *relayList) further(r Relay) *destination {
	d := &destination{Relay: r}
	if l.cfg.ShareToken {
		d.token = l.cfg.Token
	}
	return d
}

// getsCredential reports whether d may see the tokens of Config.Credential.
func (l *relayList) getsCredential(d *destination) bool { return !d.discovered || l.cfg.ShareToken }

// withToken returns the context with which to dial d, given the latest token of Config.Credential, if any.
func (l *relayList) withToken(ctx context.Context, d *destination, credential string) context.Context {
	if credential != "" && l.getsCredential(d) {
		return transport.WithToken(ctx, credential)
	}
	return transport.WithToken(ctx, d.token)
}

func (l *relayList) all() []*destination { return slices.Concat(l.configured, l.discovered) }

// hopeless reports whether every configured relay has failed permanently.
func (l *relayList) hopeless() bool {
	return !slices.ContainsFunc(l.configured, func(d *destination) bool { return !d.hopeless })
}

// forgetFailures is called after a session that lasted.
func (l *relayList) forgetFailures() {
	for _, d := range l.all() {
		d.failures, d.hopeless = 0, false
	}
}

// fastest returns the relay that answers first. It does not log in, because a login takes mail. The error
// has the failures of the relays that were tried before. If all have failed, the relay is nil.
func (l *relayList) fastest(ctx context.Context, credential string) (*destination, error) {
	waiting := l.all()
	if len(waiting) == 1 {
		return waiting[0], nil
	}
	slices.SortStableFunc(waiting, func(a, b *destination) int { return cmp.Compare(a.rank(), b.rank()) })
	type result struct {
		relay *destination
		err   error
	}
	results := make(chan result, len(waiting))
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	running := 0
	startNextRank := func() {
		for rank := waiting[0].rank(); len(waiting) > 0 && waiting[0].rank() == rank; waiting = waiting[1:] {
			d := waiting[0]
			running++
			probes.Go(func() { results <- result{d, probeRelay(l.withToken(ctx, d, credential), d.Dial)} })
		}
	}
	var failures []error
	for running > 0 || len(waiting) > 0 {
		if running == 0 {
			startNextRank()
		}
		select {
		case <-time.After(headStart):
			if len(waiting) > 0 {
				startNextRank()
			}
		case r := <-results:
			if r.err == nil {
				return r.relay, errors.Join(failures...)
			}
			running--
			r.relay.hopeless = r.relay.refuses(r.err)
			failures = append(failures, fmt.Errorf("client: relay %q: %w", r.relay.Address, r.err))
		}
	}
	return nil, errors.Join(failures...)
}

// probeRelay connects to a relay and waits for its first frame. It does not log in, because a login
// would take mail at a relay that the client may then leave.
func probeRelay(ctx context.Context, dial transport.Dialer) error {
	conn, err := dial(ctx)
	if err != nil {
		return err
	}
	hangUp := func() { _ = conn.Close(transport.CloseNormal, "") }
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	conn.SetReadLimit(1 << 10)
	_, _, err = conn.Read()
	return cmp.Or(ctx.Err(), err)
}

// learn handles a NODE_INFO frame.
func (l *relayList) learn(from handshake.Relay, payload []byte) {
	n, err := frame.DecodeNodeInfo(payload)
	if err != nil || l.cfg.Discover == nil {
		return
	}
	if n.Subtype == frame.NodeInfoAddServer {
		l.add(n.Address, nil)
	}
	for _, server := range n.Servers {
		switch key := crypto.PublicKey(server.Key); {
		case from.Version == 1: // The peers of a legacy relay cannot prove their keys either.
			l.add(server.Address, nil)
		case key != from.Key:
			l.add(server.Address, &key)
		}
	}
}

// add records a discovered relay, dropping the oldest if there are too many.
func (l *relayList) add(address string, key *crypto.PublicKey) {
	isURL := strings.HasPrefix(address, "ws://") || strings.HasPrefix(address, "wss://")
	same := func(d *destination) bool { return d.Address == address }
	if i := slices.IndexFunc(l.discovered, same); i >= 0 && key != nil && l.discovered[i].Key != nil {
		l.discovered[i].Key = key // The relay may have restarted with a new identity.
	}
	if !isURL || slices.ContainsFunc(l.all(), same) {
		return
	}
	dial := l.cfg.Discover(address)
	if dial == nil {
		return
	}
	if _, known, err := l.cfg.Trust.Lookup(address); known || err != nil {
		key = nil // Another relay's word does not override a remembered key.
	}
	d := l.further(Relay{address, dial, key})
	d.discovered = true
	l.discovered = append(l.discovered, d)
	l.discovered = l.discovered[max(0, len(l.discovered)-maxDiscovered):]
}
