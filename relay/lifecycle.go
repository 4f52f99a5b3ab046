package relay

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// startSession consults the policy and creates the dialect's session.
func (p *Port) startSession() error {
	if r := ask(p, hookConnect, p.server.Policy.Connect, p.Info()); r != nil {
		return r
	}
	if !p.calls.enter() {
		return errPeerGone
	}
	defer p.calls.exit()
	session, err := p.binding.dialect.NewSession(p)
	if err == nil {
		p.session = session
	} else if AsRefusal(err).Code == CodeInternal { // the peer is not told the cause
		p.server.warnNoSession.Do(func() {
			p.server.log.Error("a dialect cannot start sessions; check its settings", "dialect", p.identity.dialect, "err", err)
		})
	}
	return err
}

// End starts closing the connection and returns immediately. The session's Close receives
// err, and the peer receives the close code and sentence of AsRefusal(err).
func (p *Port) End(err error) {
	if !p.ending.Load() {
		go p.close(err)
	}
}

// close ends the connection. Only the first call has an effect.
func (p *Port) close(err error) {
	ctx, cancel := context.WithTimeout(context.Background(), sendq.CloseTimeout)
	defer cancel()
	if errors.Is(err, errPeerGone) {
		cancel()
	}
	p.closeWithin(ctx, err)
}

// closeWithin is like close, but writes queued messages until ctx is done.
func (p *Port) closeWithin(ctx context.Context, err error) {
	if !p.ending.CompareAndSwap(false, true) {
		return
	}
	_ = p.checkCluster(err) // the backlog reader may be the first to notice
	if cause := p.clusterLost(); cause != nil {
		err = unavailable(cause) // any other reason may be a result of that, and look final
	}
	s, r := p.server, AsRefusal(err)
	p.err = err
	p.cancel()
	p.calls.close(p.closeSession)

	p.queue.Flush() // This may be the goroutine that had promised to flush the queue.
	p.queue.WaitWritten(ctx)

	s.counters.ended.add(r.Code)
	s.trace(func(t *Trace) {
		if t.Closed != nil {
			t.Closed(p.Info(), r)
		}
	})
	s.log.Debug("connection ended", "dialect", p.binding.dialect.Name(), "remote", p.conn.RemoteAddr(), "code", r.Code, "err", r)

	address := p.Address()
	p.recipient.Close()
	p.queue.ReleaseBudget()
	s.backend.claims.release(p)
	p.reportDeparture(address)
	p.auth.close()
	if c, ok := p.conn.(lingerer); ok && (r.Code == CodeTooLarge || r.Code == CodeQuota) {
		c.Linger(sendq.CloseTimeout) // the peer is probably still sending, and a reset would hide the reason
	}
	_ = p.conn.Close(closeCode(r), r.Sentence())
	p.gate.Leave(p.source)
	s.conns.remove(p)
	p.ended.Set()
}

// A lingerer is a connection that can discard input for a while after Close.
type lingerer interface {
	Linger(time.Duration) <-chan struct{}
}

// closeSession is the last of the serialized calls.
func (p *Port) closeSession() {
	s := p.server
	p.muted.Store(false)
	if p.session != nil {
		p.session.Close(p.err) // may reply
	}
	s.endpoints.UnbindAll(p)
	s.backend.groups.leaveAll(p)
	s.backend.games.cancelAll(p)
	s.backend.presence.remove(p)
	s.topics.UnsubscribeAll(p.member())
	if a, ok := p.recipient.Address(); ok {
		s.rates.Save(p.source, a, p.reader.rates)
	}
	p.reader.stopAwaitingReady()
}

// awaitAcks lets the session acknowledge what it has been sent. It waits only briefly, since a
// frozen peer would use up all of ctx.
func (p *Port) awaitAcks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendq.CloseTimeout)
	defer cancel()
	if w := p.recipient.Worker(); w != nil {
		w.Leave()
	}
	p.queue.WaitAcknowledged(ctx)
}
