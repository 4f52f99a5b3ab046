package mesh

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
)

// A Mesh is one relay's part of the mesh. Its methods may be called concurrently.
type Mesh struct {
	cfg      Config
	self     crypto.PublicKey
	reminder runReminder
	stopped  context.Context // done after Stop, even if Run has not started
	stop     context.CancelFunc
	durable  atomic.Bool // whether the server's inbox survives a crash; set when Run starts

	exec     *serial.Executor // its lock guards the fields below, and all parts
	parts    *parts           // nil until Run has started
	watchers peering.Watchers

	logMismatch sync.Once // see CheckDialect
}

// New returns a Mesh. It is inactive until [Mesh.Run] is called. If a server uses it for five
// seconds before that, it logs an error.
func New(c *Config) *Mesh {
	m := &Mesh{cfg: *c, self: c.Identity.Public(), exec: serial.New(), watchers: make(peering.Watchers)}
	if m.cfg.Logger == nil {
		m.cfg.Logger = slog.Default()
	}
	if m.cfg.Admission == nil {
		m.cfg.Admission = Closed{}
	}
	m.stopped, m.stop = context.WithCancel(context.Background())
	m.reminder.log = m.cfg.Logger
	return m
}

var (
	errRan   = errors.New("mesh: Run may be called only once")
	errOther = errors.New("mesh: Server.Mesh must be set to this Mesh before Run")
)

// Run maintains links with other relays until ctx is done or the server closes. When it
// returns, all its goroutines have ended. While Run is not running there are no links, and
// messages are stored as they would be without a mesh.
//
// Run returns an error if srv.Mesh is not m, if Run or Stop was called before, or if
// Config.State cannot be read for two minutes. Otherwise it returns nil; write errors are logged.
func (m *Mesh) Run(ctx context.Context, srv *relay.Server) error {
	if srv.Mesh != m {
		return errOther
	}
	m.reminder.dismiss()
	saved, err := m.loadState(ctx)
	if err != nil {
		if ctx.Err() == nil { // "go m.Run(ctx, srv)" discards the error
			m.cfg.Logger.Error("mesh: not started, because the state store cannot be read", "err", err)
		}
		return err
	}
	if !m.start(ctx, srv, saved) {
		return errRan
	}
	running := m.exec.Context()
	mailErr := m.restoreMail(running, srv.Inbox)
	if mailErr != nil {
		m.cfg.Logger.Error("mesh: cannot access the inbox, and keeps trying", "err", mailErr)
	}
	clock := time.NewTicker(peering.Tick)
	defer clock.Stop()
	for tick := uint64(1); running.Err() == nil; tick++ {
		select {
		case <-clock.C:
			m.ifRunning(func(p *parts, now time.Time) { p.tick(tick, now) })
			if mailErr != nil {
				mailErr = m.restoreMail(running, srv.Inbox)
			}
		case <-running.Done():
		}
	}
	m.Stop()
	m.exec.Wait()
	if err := saved.save(context.WithoutCancel(ctx)); err != nil {
		m.cfg.Logger.Warn("mesh: cannot write to the state store", "err", err)
	}
	return nil
}

// loadState reads the State, and waits for one that is failing unless the mesh is stopped.
func (m *Mesh) loadState(ctx context.Context) (saved *savedState, err error) {
	policy := retry.Policy{Timeout: 2 * time.Minute, IsTemporary: func(error) bool { return m.stopped.Err() == nil }}
	var outage retry.Outage
	err = policy.Do(ctx, &outage, m.stopped.Done(), func() error {
		saved = newSavedState(m.self, m.cfg.State, m.exec)
		err := saved.load(ctx)
		switch {
		case err != nil && !outage.Ongoing() && ctx.Err() == nil:
			m.cfg.Logger.Warn("mesh: waiting for the state store", "err", err)
		case err == nil && outage.Ongoing():
			m.cfg.Logger.Info("mesh: the state store works again")
		}
		return err
	})
	return saved, err
}

// start creates the parts and their goroutines. It returns false if Run or Stop was called before.
func (m *Mesh) start(ctx context.Context, srv *relay.Server, saved *savedState) bool {
	m.exec.Lock()
	defer m.exec.Unlock()
	if !m.exec.Start(ctx) {
		return false
	}
	m.durable.Store(inbox.IsDurable(srv.Inbox, m.cfg.Durable))
	m.parts = newParts(&m.cfg, m.exec, srv, saved, m.watchers)
	m.parts.net.Start(time.Now())
	m.exec.Go(func() { saved.keepSaving(m.exec.Context(), m.cfg.Logger) })
	return true
}

// restoreMail announces the mail that was stored before Run. Kept reports later mail.
func (m *Mesh) restoreMail(ctx context.Context, store inbox.Store) error {
	lister, ok := inbox.As[inbox.Lister](store)
	if !ok {
		return nil
	}
	recipients, err := lister.Addressees(ctx)
	if err != nil && len(recipients) == 0 {
		return err
	}
	m.ifRunning(func(p *parts, _ time.Time) { p.locate.Holdings.Restore(recipients) })
	return err
}

// Stop returns all pending messages to the server, closes the links and makes Run return. It
// implements [relay.Forwarder].
func (m *Mesh) Stop() {
	m.stop()
	m.reminder.dismiss()
	m.exec.Lock()
	running := m.exec.Running()
	m.exec.Stop()
	if running {
		m.parts.stop(time.Now())
	}
	m.exec.Unlock()
	m.exec.Drain()
}

// ifStarted calls f with the lock held if Run has started, even if the mesh has stopped since.
func (m *Mesh) ifStarted(f func(p *parts, now time.Time)) {
	m.exec.Lock()
	defer m.exec.Unlock()
	if m.parts == nil {
		m.reminder.used()
		return
	}
	f(m.parts, time.Now())
}

// ifRunning calls f with the lock held if the mesh is running, and reports whether it is.
func (m *Mesh) ifRunning(f func(p *parts, now time.Time)) (running bool) {
	m.ifStarted(func(p *parts, now time.Time) {
		if running = m.exec.Running(); running {
			f(p, now)
		}
	})
	return running
}
