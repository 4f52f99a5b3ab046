package relay

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// Serve accepts connections from l and serves them with the dialect d. It retries temporary errors of Accept. It
// always closes l and returns an error: [ErrServerClosed] after Drain, Shutdown or Close; an error that names a
// missing field of the Server (see [Server.Ready]); and otherwise the listener's error.
func (s *Server) Serve(l transport.Listener, d Dialect) error {
	if err := s.begin(); err != nil {
		_ = l.Close()
		return err
	}
	defer s.tasks.End()
	defer l.Close()
	if !s.conns.addListener(l) {
		return ErrServerClosed
	}
	defer s.conns.removeListener(l)
	h := s.Speak(d)
	var pause time.Duration
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			pause = 0
			h.HandleConn(c)
			continue
		case s.conns.isDraining():
			return ErrServerClosed
		case !isTemporary(err):
			return err
		}
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		s.log.Warn("accept failed; trying again", "err", err, "in", pause)
		select {
		case <-time.After(pause):
		case <-s.tasks.Closed():
		}
	}
}

// isTemporary recognizes network errors that pass, such as "too many open files".
func isTemporary(err error) bool {
	var network net.Error
	var t interface{ Temporary() bool }
	return errors.As(err, &network) && (network.Timeout() || errors.As(err, &t) && t.Temporary())
}

// Speak returns a handler that serves connections with the dialect d. Its HandleConn returns
// immediately, and it implements [transport.Admitter]. After Drain, Shutdown or Close, it
// closes new connections with code 1001.
func (s *Server) Speak(d Dialect) transport.Handler { return &handler{s, s.bind(d)} }

type handler struct {
	server  *Server
	binding *binding
}

func (h *handler) HandleConn(c transport.Conn) {
	if p, err := h.server.open(c, h.binding); err == nil {
		go p.reader.run()
	}
}

// Admit implements [transport.Admitter].
func (h *handler) Admit(remote net.Addr) error {
	if _, err := h.server.clusterParts(); err != nil {
		return unavailable(err)
	}
	if r := h.server.admit(h.binding, Source(remote), h.binding.gate.Check); r != nil {
		return r
	}
	return nil
}

// ServeConn serves c with the dialect d until the connection ends, and closes it when ctx is
// done. It returns nil if the peer disconnected, [ErrServerClosed] if the server was already
// draining or closed, a [*Refusal] if the connection was not admitted, and otherwise the
// error that ended the session.
func (s *Server) ServeConn(ctx context.Context, c transport.Conn, d Dialect) error {
	p, err := s.open(c, s.bind(d))
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { p.close(&Refusal{Code: CodeGoingAway, Err: ctx.Err()}) })()
	go p.reader.run()
	<-p.ended.Done()
	if errors.Is(p.err, errPeerGone) {
		return nil
	}
	return p.err
}

// Dial returns the client end of an in-memory connection that is served with the dialect d.
// For a client.Config, write:
//
//	Dial: func(context.Context) (transport.Conn, error) { return srv.Dial(d), nil }
func (s *Server) Dial(d Dialect) transport.Conn {
	client, server := pipe.New()
	s.Speak(d).HandleConn(server)
	return client
}

// open returns the Port for a new connection, whose reader the caller must run, or rejects it.
func (s *Server) open(c transport.Conn, b *binding) (*Port, error) {
	id := &identity{id: s.conns.sequence.Add(1), dialect: b.dialect.Name(), opened: time.Now(), conn: c}
	source, gate := Source(c.RemoteAddr()), b.gate
	if c.Value(transport.DatagramKey) != nil {
		gate = b.datagramGate
	}
	network := source // bans and blocks apply to all ports of a proxy
	if port, ok := c.Value(netconn.ProxiedSource{}).(netip.Prefix); ok {
		source = port
	}
	enter := func(_ netip.Prefix, now time.Time) *admit.Rejection { return gate.Enter(source, now) }
	if r := s.admit(b, network, enter); r != nil {
		return nil, s.reject(c, id, r)
	}
	parts, err := s.clusterParts()
	if err != nil {
		gate.Leave(source)
		return nil, s.reject(c, id, unavailable(err))
	}
	if s.begin() != nil {
		gate.Leave(source)
		return nil, s.reject(c, id, &Refusal{Code: CodeGoingAway})
	}
	p := newPort(s, c, b, id, source, gate, parts)
	draining := s.conns.add(p)
	s.trace(func(t *Trace) {
		if t.Opened != nil {
			t.Opened(p.Info())
		}
	})
	if draining {
		p.End(&Refusal{Code: CodeGoingAway})
	} else if err := p.clusterLost(); err != nil { // just now, before p was in the registry
		p.loseCluster(err)
	} else if r := s.bans.check(Credentials{Conn: p.Info()}); r != nil { // likewise
		p.End(r)
	}
	return p, nil
}

// admit returns the reason to reject a new connection, or nil. It calls gate last.
func (s *Server) admit(b *binding, source netip.Prefix, gate func(netip.Prefix, time.Time) *admit.Rejection) *Refusal {
	if s.conns.isDraining() {
		return &Refusal{Code: CodeGoingAway}
	}
	now := time.Now()
	r := s.admission.Check(source, now)
	if r == nil {
		r = gate(source, now)
	}
	switch {
	case r == nil:
		return nil
	case r.Global:
		s.limited("", r.Limit)
	default:
		s.limited(b.dialect.Name(), r.Limit)
	}
	return &r.Refusal
}

// reject closes a connection that was not admitted, and returns the error for its caller.
func (s *Server) reject(c transport.Conn, id *identity, r *Refusal) error {
	s.counters.rejected.add(r.Code)
	_ = c.Close(closeCode(r), r.Sentence())
	s.trace(func(t *Trace) {
		if t.Turned != nil {
			t.Turned(id.info(), r)
		}
	})
	if r.Code == CodeGoingAway {
		return ErrServerClosed
	}
	return r
}
