package connection

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/transport"
)

// A Conn is one connection on which the client has logged in. Its frames are read through Frames.
type Conn struct {
	*brepclient.Client

	// Transport is the connection beneath Client.
	Transport transport.Conn
	Frames    *Reader

	// Granted is the role that the relay gave to the session at the login.
	Granted Role

	keeper *Keeper
	cfg    *Config

	// renewAt is when the token of the login must be renewed. Zero means never.
	renewAt time.Time

	// askLimit makes PayloadLimit ask the relay.
	askLimit bool

	// isApplicant is set if the session was admitted with a pass. It belongs to the goroutine of Keeper.Run.
	isApplicant bool

	// skewed is signaled when the local clock is found to be wrong.
	skewed chan struct{}
}

// IsLegacy reports whether the relay speaks only handshake v1.
func (c *Conn) IsLegacy() bool { return c.Relay().Version == 1 }

// IsStandby reports whether the relay has granted a standby session.
func (c *Conn) IsStandby() bool { return c.Relay().Features&handshake.FeatureStandby != 0 }

// Start tells the Keeper that requests can be made on the connection.
func (c *Conn) Start() {
	k := c.keeper
	if c.Granted == Secondary && c.IsStandby() && time.Since(k.heldRole) < reclaimTime {
		// The relay may not have noticed yet that the former connection is dead.
		_, _ = c.cfg.Requests.Post(ClaimRequest(), nil)
	}
	k.Role.Set(c.Granted)
	k.markOnline()
	k.markAttempted()
}

// Maintain starts the goroutines that renew the token and probe the connection until ctx is done. It also asks the relay for
// the relays that are linked with it, if discovery is enabled.
func (c *Conn) Maintain(ctx context.Context, wg *sync.WaitGroup) {
	if c.cfg.Credential != nil && !c.IsLegacy() {
		wg.Go(func() { c.renewToken(ctx) })
	}
	if c.cfg.PingInterval == 0 && c.Transport.Value(netconn.BareStream{}) == true {
		wg.Go(func() { c.probe(ctx) })
	}
	if c.cfg.Discover != nil {
		// If this fails, so does the connection.
		_ = c.Send(ctx, &frame.Brep{Type: frame.TypeNodeInfo, Payload: []byte{byte(frame.NodeInfoRequestServers)}})
	}
}

// defaultPingInterval is the time between PINGs on a stream.
const defaultPingInterval = 30 * time.Second

// probe lets a client that only listens notice a dead connection. The wait for each answer allows for the data ahead of it.
func (c *Conn) probe(ctx context.Context) {
	for retry.Sleep(ctx, defaultPingInterval) {
		c.Probe()
	}
}

// Adopt takes over the relay's rates and its interval for keepalives, and compares the clocks. asked is the local time at
// which the capabilities were requested. Only the goroutine of Keeper.Run may call Adopt.
func (c *Conn) Adopt(caps *frame.Capabilities, asked time.Time) {
	c.keeper.Pacer.adopt(caps)
	c.ExpectKeepalive(time.Duration(min(caps.KeepaliveMillis, 30_000)) * time.Millisecond)
	c.isApplicant = slices.Contains(caps.Features, passwire.ApplicantFeature)
	if caps.Time > 0 {
		c.compareClocks(asked, time.UnixMilli(caps.Time))
	}
}

// compareClocks measures the skew. It signals skewed if the difference has changed by more than a minute.
func (c *Conn) compareClocks(asked, relayTime time.Time) {
	skew := c.keeper.Skew
	before := skew.ahead()
	skew.measure(asked, relayTime, c.cfg.Now())
	ahead := skew.ahead()
	if (ahead - before).Abs() > time.Minute {
		chans.Signal(c.skewed)
	}
	if ahead.Abs() > reportSkew && before.Abs() <= reportSkew {
		c.cfg.Logger.Warn("client: " + c.cfg.ClockError(ahead).Error())
		c.cfg.Trace.ClockSkew(ahead)
	}
}

// Write sends a frame at the pace that the relay allows.
func (c *Conn) Write(ctx context.Context, f *frame.Brep) error {
	if err := c.keeper.Pacer.Wait(ctx, f); err != nil {
		return err
	}
	return c.Send(ctx, f)
}

// WriteChannelFrame sends a frame of a channel. It waits for the pacer after sending, not before, so that the next record
// collects the messages that are written in the meantime.
func (c *Conn) WriteChannelFrame(ctx context.Context, payload []byte) error {
	f := frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagEphemeral, Payload: payload}
	if err := c.Send(ctx, &f); err != nil {
		return err
	}
	return c.keeper.Pacer.Wait(ctx, &f)
}

// WriteRequests sends the queued requests until ctx is done or the connection fails. If last is not nil, it also returns
// once that request has been sent.
func (c *Conn) WriteRequests(ctx context.Context, last *request.Call) {
	for more := true; more; {
		call, err := c.cfg.Requests.Next(ctx)
		if err != nil {
			return
		}
		more = last == nil || call.Number < last.Number
		if c.IsLegacy() {
			c.cfg.Requests.Settle(call.Number, nil, request.ErrLegacySession)
			continue
		}
		f := frame.Brep{Type: frame.TypeRequest, ID: call.ID, Payload: frame.AppendRequest(nil, call.Number, call.Body)}
		if c.Write(ctx, &f) != nil {
			return
		}
	}
}

// PayloadLimit returns the size of the largest payload that may be sent on this connection. A relay answers a larger one by
// closing the connection, so resending it would block all later messages. Few relays lower the limit, so the relay is asked
// only after that has happened. Until then, the sender's own check of the size is the only one.
func (c *Conn) PayloadLimit(ctx context.Context) int {
	if !c.askLimit {
		return math.MaxInt
	}
	if caps, err := c.cfg.Requests.Capabilities(ctx); err == nil && caps.Limits.MessageBytes > 0 {
		return caps.Limits.MessageBytes
	}
	return store.MaxPayload
}
