package channel

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// Options configures a [Mux]. A field that is not positive has its default.
type Options struct {
	// Timeout is how long a channel, or an attempt to dial, lasts without an answer from the peer.
	// The default is 2 minutes.
	Timeout time.Duration

	// MaxChannels and MaxChannelsPerPeer limit the channels that we have dialed. The same limits apply, separately, to the
	// channels that others have dialed, and to the unfinished handshakes of those channels. Each channel buffers up to 2 MiB
	// in each direction. The defaults are 512 and 128. Near MaxChannels, idle channels for calls give way to new ones.
	MaxChannels, MaxChannelsPerPeer int

	// DialWait, if positive, makes Dial and Call wait instead of failing at once: for this long while the
	// peer is offline or not listening, and up to Timeout while either side has too many channels. Dialing
	// then takes two round trips.
	DialWait time.Duration

	// Direct, if not nil, lets channels move to direct connections with peers that allow it too. It reveals
	// our addresses to them. Get it from New in package relay/client/channel/direct.
	Direct *Direct

	internalOptions
}

// The alias keeps the embedded field unexported.
type internalOptions = extension.MuxOptions

func (o *Options) withDefaults() Options {
	all := Options{Timeout: 2 * time.Minute, MaxChannels: 512, MaxChannelsPerPeer: 128}
	if o == nil {
		return all
	}
	all.DialWait, all.Direct = o.DialWait, o.Direct
	all.internalOptions = o.internalOptions
	if o.Timeout > 0 {
		all.Timeout = o.Timeout
	}
	if o.MaxChannels > 0 {
		all.MaxChannels = o.MaxChannels
	}
	if o.MaxChannelsPerPeer > 0 {
		all.MaxChannelsPerPeer = o.MaxChannelsPerPeer
	}
	return all
}

// Records are opened on the goroutine that reads from the client's connection or a direct one, into a
// buffer that credit bounds, so that goroutine never waits.
//
// Locks are taken in this order: acceptor.mu or caller.mu, Listener.mu, Channel.mu, and then route.mu,
// or remotes.mu and remote.mu, or one of table.mu and router.mu and then writer.mu. None is held while the
// client is called. Only callServer.mu is taken under serverSet.mu.

// A Mux carries channels over the connection of a client. It is safe for concurrent use, and ends
// with the client or when it is closed.
type Mux struct {
	options   Options
	endpoints *endpoint.Table
	work      *drain.Work
	life      context.Context // its cause says why the Mux has ended
	end       context.CancelCauseFunc
	done      chan struct{} // closed when run has returned

	writer   *writer
	dialed   *table
	accepted *table
	acceptor *acceptor
	caller   *caller
	router   *router // nil without Options.Direct
}

// New returns a Mux for the channels of c. o may be nil. One Mux is enough for any number of peers
// and services.
func New(c *client.Client, o *Options) *Mux {
	m := &Mux{options: o.withDefaults(), endpoints: extension.PartsOf(c).Endpoints, writer: newWriter(), done: make(chan struct{})}
	m.work = extension.PartsOf(c).Work
	if extension.IgnoresShutdown(&m.options) {
		m.work = new(drain.Work)
	}
	parent, release := m.endpoints.Hold()
	m.life, m.end = context.WithCancelCause(parent)
	m.dialed = newTable(m.endpoints, m.writer, m.options, true)
	m.accepted = newTable(m.endpoints, m.writer, m.options, false)
	m.acceptor = newAcceptor(m.accepted, m.work)
	m.caller = newCaller(m.dialed, m.Dial)
	m.router = newRouter(m.life, c, m.acceptor, m.options.Direct)
	m.dialed.router, m.accepted.router = m.router, m.router
	go func() {
		defer release()
		m.run()
	}()
	return m
}

// farewellTimeout bounds the time that closing a Mux spends on telling its peers.
const farewellTimeout = time.Second

// run sends frames until the Mux ends, and then stops the channels.
func (m *Mux) run() {
	defer close(m.done)
	writing, stopWriting := context.WithCancel(context.Background())
	var writer sync.WaitGroup
	writer.Go(func() {
		defer stopWriting()
		m.write(writing)
	})

	<-m.life.Done()
	hadChannels := m.dialed.count()+m.accepted.count() > 0
	reachable := writing
	if m.router != nil && m.router.hasLinks() {
		reachable = context.Background()
	}
	closing, cancel := context.WithTimeout(reachable, closeTimeout)
	defer cancel()
	var tables sync.WaitGroup
	for _, t := range []*table{m.dialed, m.accepted} {
		tables.Go(func() { t.close(closing, context.Cause(m.life)) })
	}
	tables.Wait()
	m.writer.finish()
	farewell, endFarewell := context.WithTimeout(context.Background(), farewellTimeout)
	defer endFarewell()
	context.AfterFunc(farewell, stopWriting)
	if m.router != nil {
		m.router.close()
	}
	writer.Wait()
	if hadChannels {
		m.endpoints.AwaitRelay(farewell)
	}
}

// write runs the writer on one connection after another. It takes no new one once the Mux has ended.
func (m *Mux) write(ctx context.Context) {
	for first := true; ; first = false {
		conn, err := m.endpoints.Await(m.life)
		if err != nil {
			return
		}
		if !first {
			m.dialed.reconnected()
			m.accepted.reconnected()
		}
		m.writer.serve(ctx, conn)
	}
}

// Close closes all listeners and aborts all open channels. Channels that have been closed get up to
// 5 seconds to deliver their last messages. Close leaves the client open, and always returns nil.
func (m *Mux) Close() error {
	m.end(net.ErrClosed)
	<-m.done
	return nil
}

func checkService(service string) error {
	if service == "" || len(service) > protocol.MaxService {
		return fmt.Errorf("channel: a service name must have 1 to %d bytes, not %d", protocol.MaxService, len(service))
	}
	return nil
}
