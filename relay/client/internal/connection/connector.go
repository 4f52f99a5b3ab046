package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/transport"
)

// dialTimeout bounds dialling and logging in.
const dialTimeout = 30 * time.Second

// MaxIncoming is the read limit with Config.LargeLetters.
const MaxIncoming = 128 << 20

// A connector chooses a relay, dials it and logs in. It belongs to the goroutine of Keeper.Run, except that any
// goroutine may call latest.
type connector struct {
	cfg    *Config
	relays *relayList

	// stored is nil unless the Store keeps the keys of relays.
	stored *store.Relays

	// warned is set once an unencrypted connection has been logged.
	warned bool

	// renewAt is when the latest token must be renewed. Zero means never.
	renewAt time.Time

	// role is the role that the relay gave to the latest session.
	role Role

	mu   sync.Mutex
	conn transport.Conn // conn is the latest connection.
}

// redirect returns the relay to which a connection that ended with err was redirected, or nil.
func (c *connector) redirect(err error) *destination {
	var re *brepconn.RelayError
	if errors.As(err, &re) {
		if o, ok := c.cfg.Others[re.Other]; ok {
			return c.relays.further(o)
		}
	}
	return nil
}

// connect logs in at the given relay or, if that is nil, at the best one. Errors after a redirect
// are never permanent, because it was only a hint.
func (c *connector) connect(ctx context.Context, redirect *destination) (*brepclient.Client, error) {
	credential, err := c.askCredential(ctx)
	if err != nil {
		return nil, err
	}
	if redirect != nil {
		session, err := c.login(ctx, redirect, credential)
		if err != nil {
			return nil, fmt.Errorf("client: the other relay %q: %v", redirect.Address, err)
		}
		return session, nil
	}
	to, unreachable := c.relays.fastest(ctx, credential)
	if to == nil {
		return nil, unreachable
	}
	to.failures++ // The attempt counts as a failure until the session has lasted.
	if !c.relays.getsCredential(to) {
		c.renewAt = time.Time{}
	}
	session, err := c.login(ctx, to, credential)
	if to.refuses(err) {
		c.giveUp(to, err)
	} else {
		to.hopeless = false
	}
	if err != nil && unreachable != nil {
		err = fmt.Errorf("client: relay %q: %w; %v", to.Address, err, unreachable)
	}
	return session, err
}

// giveUp notes that a relay has failed permanently.
func (c *connector) giveUp(to *destination, err error) {
	if to.hopeless {
		return
	}
	to.hopeless = true
	if !c.relays.hopeless() {
		c.cfg.Logger.Warn("client: cannot log in at a relay; trying the others", "relay", to.Address, "err", err)
	}
}

func (c *connector) login(ctx context.Context, to *destination, credential string) (*brepclient.Client, error) {
	ctx, cancel := context.WithTimeout(c.relays.withToken(ctx, to, credential), dialTimeout)
	defer cancel()
	expect, err := c.expectedKey(to)
	if err != nil {
		return nil, &trustError{err}
	}
	conn, err := to.Dial(ctx)
	if err != nil {
		return nil, err
	}
	conn.SetReadLimit(frame.BrepHeaderSize + store.MaxPayload)
	c.mu.Lock()
	c.conn = conn
	c.mu.Unlock()
	c.warn(conn)
	session, err := brepclient.Connect(ctx, conn, &brepclient.ClientOptions{
		Identity:     c.cfg.Identity,
		Expect:       expect,
		AllowLegacy:  c.cfg.AllowLegacy,
		PingInterval: c.cfg.PingInterval,
		ManualAck:    true,
		Secondary:    !c.cfg.Mode.IsExclusive(),
		Standby:      c.cfg.Mode.StandsBy(),
		Yielding:     !c.cfg.Mode.ReadsLetters(),
		Worker:       c.cfg.Mode.IsWorker(),
		SmallFrames:  !c.cfg.LargeLetters,
		Waited:       true,
		Token:        transport.TokenOf(ctx),
	})
	if err != nil {
		return nil, c.explainOtherKey(to, err)
	}
	if c.cfg.LargeLetters {
		conn.SetReadLimit(MaxIncoming)
	}
	if r := session.Relay(); r.FirstContact {
		if err := c.cfg.Trust.Remember(to.Address, r.Key); err != nil {
			_ = session.Close()
			return nil, &trustError{err}
		}
		c.cfg.Logger.Info("client: first contact with the relay", "key", r.Key)
		c.cfg.Trace.FirstContact(r.Key)
	}
	c.storeKey(to, session.Relay())
	features := session.Relay().Features
	if c.cfg.Mode.IsWorker() && features&handshake.FeatureWorker == 0 {
		_ = session.Close()
		return nil, cause.ErrNoPools
	}
	c.role = RoleOf(features&handshake.FeatureSecondary == 0)
	if features&handshake.FeatureStandby != 0 {
		c.role, err = receiveRole(ctx, session)
		if err != nil {
			_ = session.Close()
			return nil, err
		}
	}
	return session, nil
}

// askCredential returns a token from Config.Credential, and notes when the next token is due. It returns "" if
// Config.Credential is nil.
func (c *connector) askCredential(ctx context.Context) (string, error) {
	if c.cfg.Credential == nil {
		return "", nil
	}
	asking, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	token, renew, err := c.cfg.Credential(asking)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errCredential, err)
	}
	c.renewAt = renew
	return token, nil
}

// latest returns the latest connection, or nil.
func (c *connector) latest() transport.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn
}

// warn reports, once, that a connection to another machine is not encrypted.
func (c *connector) warn(conn transport.Conn) {
	if c.warned || c.cfg.Encrypted(conn) || isLocal(conn.RemoteAddr()) {
		return
	}
	c.warned = true
	c.cfg.Logger.Warn("client: the connection to the relay is not encrypted; if it is, set Config.Encrypted",
		"remote", conn.RemoteAddr())
	c.cfg.Trace.Unencrypted(conn.RemoteAddr())
}

// usesTLS is the default for Config.Encrypted. It looks for the method that the connections of
// packages ws and tcp have, because this package links no transport.
func usesTLS(conn transport.Conn) bool {
	c, ok := conn.(interface{ TLS() *tls.ConnectionState })
	return ok && c.TLS() != nil
}

// isLocal reports whether an address is on this machine: loopback, a Unix socket or
// a pipe.
func isLocal(a net.Addr) bool {
	if a.Network() == "pipe" || strings.HasPrefix(a.Network(), "unix") {
		return true
	}
	ap, err := netip.ParseAddrPort(a.String())
	return err == nil && ap.Addr().Unmap().IsLoopback()
}
