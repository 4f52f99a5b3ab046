package channel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

const (
	maxWaitingOpens = 256 // further ones are dropped, and sent again by their dialers
	rejectRate      = 50  // rejectRate limits the rejections per second, and is also the size of a burst.

	// probeInterval is how often a listener checks its connection. Dialers cannot tell it that they wait.
	probeInterval = 10 * time.Second
)

// Allow returns a function for [Mux.Listen] that allows only the given keys.
func Allow(keys ...crypto.PublicKey) func(crypto.PublicKey) bool {
	allowed := make(map[crypto.PublicKey]bool, len(keys))
	for _, key := range keys {
		allowed[key] = true
	}
	return func(key crypto.PublicKey) bool { return allowed[key] }
}

// AllowAll is a function for [Mux.Listen] that allows everybody who can reach the relay.
func AllowAll(crypto.PublicKey) bool { return true }

// A Listener receives the channels that others dial to one service. It is safe for concurrent use.
type Listener struct {
	acceptor *acceptor
	addr     Addr
	allow    func(crypto.PublicKey) bool
	life     context.Context // its cause says why the Listener has ended
	end      context.CancelCauseFunc
	opens    chan waitingOpen
	started  time.Time

	mu      sync.Mutex    // held while adding to backlog
	backlog chan *Channel // not accepted yet
	cleanUp func()        // runs once, after life has ended
}

// A waitingOpen is an OPEN or a QUERY.
type waitingOpen struct {
	kind    frame.ChannelKind
	id      channelID
	payload []byte
}

// Listen starts to accept channels for service, a name of 1 to 255 bytes. It returns once dialers can
// reach it. ctx has no effect after that.
//
// allow is required; see [Allow] and [AllowAll]. It decides for each channel whether the dialer's
// authenticated key may open it. It is called for one key at a time, and may be called again for the
// same channel. While it runs, other dialers of this service wait.
func (m *Mux) Listen(ctx context.Context, service string, allow func(crypto.PublicKey) bool) (*Listener, error) {
	if err := checkService(service); err != nil {
		return nil, err
	}
	if allow == nil {
		return nil, errors.New("channel: Listen requires an allow function, such as channel.Allow(key) or channel.AllowAll")
	}
	if chans.Poll(m.work.Handlers.Closed()) {
		return nil, client.ErrClosed
	}
	l := &Listener{
		acceptor: m.acceptor, addr: Addr{m.endpoints.Identity.Public(), service}, allow: allow,
		opens: make(chan waitingOpen, maxWaitingOpens), backlog: make(chan *Channel, m.options.MaxChannels),
	}
	name := protocol.ServiceEndpoint(l.addr.Key, service)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.life, cancel)()
	var direct <-chan struct{}
	if m.router != nil {
		direct = m.router.listen()
	}
	err := m.accepted.bind(ctx, m.acceptor.receive)
	if err == nil {
		err = m.endpoints.Bind(ctx, name, l.receive)
	}
	switch {
	case errors.Is(err, endpoint.ErrInUse):
		return nil, fmt.Errorf("channel: service %q: %w", service, err)
	case err != nil && m.life.Err() != nil:
		return nil, context.Cause(m.life)
	case err != nil:
		return nil, err
	}
	l.started = time.Now()
	l.life, l.end = context.WithCancelCause(m.life)
	l.cleanUp = sync.OnceFunc(func() {
		m.endpoints.Unbind(name)
		l.abortBacklog()
	})
	context.AfterFunc(l.life, l.cleanUp)
	go l.answerOpens()
	if direct != nil {
		select {
		case <-direct: // an earlier attempt would be told that we do not support any
		case <-ctx.Done():
		}
	}
	return l, nil
}

// receive queues an OPEN or a QUERY, so that neither signatures nor allow hold up the connection.
func (l *Listener) receive(sender crypto.PublicKey, f frame.Channel, payload []byte) {
	isOpen := f.Kind == frame.ChannelOpen && len(payload) == protocol.OpenSize
	isQuery := f.Kind == frame.ChannelQuery && len(payload) == protocol.QuerySize
	if !isOpen && !isQuery {
		return
	}
	select {
	case l.opens <- waitingOpen{f.Kind, channelID{sender, f.ID}, bytes.Clone(payload)}:
	default:
	}
}

func (l *Listener) answerOpens() {
	t := l.acceptor.table
	rejections := rate.NewLimiter(rejectRate, rejectRate)
	var gone goneLimit
	probes := time.NewTicker(probeInterval)
	defer probes.Stop()
	for {
		var w waitingOpen
		select {
		case w = <-l.opens:
		case <-probes.C:
			t.endpoints.Probe()
			continue
		case <-l.acceptor.work.Handlers.Closed(): // the client is shutting down, so dialers should find another replica
			t.endpoints.Unbind(protocol.ServiceEndpoint(l.addr.Key, l.addr.Service))
			return
		case <-l.life.Done():
			return
		}
		if w.kind == frame.ChannelQuery {
			l.answerQuery(w, &gone)
			continue
		}
		if l.acceptor.answerDuplicate(w.id, w.payload) {
			continue
		}
		open, err := protocol.VerifyOpen(t.endpoints.Identity, t.endpoint, w.id.peer, l.addr.Service, w.payload)
		if err != nil {
			continue
		}
		isAllowed := l.allow(w.id.peer)
		isMakingRoom := isAllowed && l.acceptor.makeRoom()
		var reason protocol.Rejection
		switch {
		case !isAllowed:
			reason = protocol.RejectNotAllowed
		case !l.acceptor.full(w.id.peer):
			l.acceptor.accept(l, w, open)
			continue
		case isMakingRoom: // no answer, so that the dialer sends OPEN again
			continue
		default:
			reason = protocol.RejectBusy
		}
		if rejections.Allow() {
			t.writer.post(open.Reject(reason))
		}
	}
}

// enqueue offers a new channel to Accept.
func (l *Listener) enqueue(c *Channel) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.life.Err() != nil {
		c.Abort()
		return
	}
	select {
	case l.backlog <- c:
	default:
		c.abort(protocol.Busy, ErrBusy)
	}
}

func (l *Listener) abortBacklog() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		select {
		case c := <-l.backlog:
			c.Abort()
		default:
			return
		}
	}
}

// Accept waits for the next channel. Its dialer has proved that it holds the key [Channel.Peer].
func (l *Listener) Accept(ctx context.Context) (*Channel, error) {
	c, err := l.next(ctx)
	if err == nil {
		c.caller.arrived()
	}
	return c, err
}

func (l *Listener) next(ctx context.Context) (*Channel, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.life.Done():
		return nil, context.Cause(l.life)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Close stops listening. Channels that Accept has returned stay open. It always returns nil.
func (l *Listener) Close() error {
	l.end(net.ErrClosed)
	l.cleanUp()
	return nil
}
