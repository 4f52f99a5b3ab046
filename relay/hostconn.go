package relay

import (
	"math"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/transport"
)

// A Port and a Server embed these, so that host.Of and host.OfServer accept them. The aliases keep the embedded
// fields unexported.
type (
	portHandle   = host.PortHandle
	serverHandle = host.ServerHandle
)

// hostConn implements host.Conn.
type hostConn struct{ *portEvents }

func (c hostConn) Server() *host.Server { return &c.server.host }
func (c hostConn) Batch() uint32        { return c.reader.batches }
func (c hostConn) Announce(a Address)   { c.server.announceLog(a) }
func (c hostConn) SharesPages() bool    { return c.queue.SharesPages() }
func (c hostConn) WaitForRoom() bool {
	return c.queue.WaitForPageRoom(c.ctx, c.server.limits.FlushBytes)
}

func (c hostConn) HasRoom() bool { return c.queue.HasPageRoom(c.server.limits.FlushBytes) }

func (c hostConn) WaitForSmallRoom() bool { return c.queue.WaitForPageRoom(c.ctx, math.MaxInt) }

func (c hostConn) ClaimRole() error { return c.server.backend.claims.claimRole(c.port()) }

func (c hostConn) PingBeforeMatches(ping func()) {
	m := c.port().member()
	if m.Ping != nil { // do not write it again, since other goroutines may be reading it
		return
	}
	m.Ping = func(f *sendq.Flusher) {
		if c.flusher.Hold() {
			defer c.flusher.HandOver(f)
		}
		ping()
	}
}

func (c hostConn) AnsweredMatchPing() { c.server.backend.games.answered(c.port()) }

func (c hostConn) Worker() *pool.Worker { return c.recipient.Worker() }

func (c hostConn) MaySendTo(to Address) bool { return c.identity.maySendTo(to) }

func (c hostConn) Permissions() (read, write bool) {
	permit := c.auth.current()
	if permit.Logs != nil {
		return permit.Logs.Read, permit.Logs.Write
	}
	unrestricted := permit.Topics == nil && permit.Groups == nil
	return unrestricted, unrestricted
}

func (c hostConn) FilePermissions() (read, write bool) {
	permit := c.auth.current()
	if permit.Files != nil {
		return permit.Files.Read, permit.Files.Write
	}
	unrestricted := permit.Topics == nil && permit.Groups == nil && permit.Logs == nil
	return unrestricted, unrestricted
}

func (c hostConn) AskToRead(log Address) error {
	if r := c.port().askToJoin(hookJoin, c.server.Policy.Join, log); r != nil {
		return r
	}
	return nil
}

func (c hostConn) CheckRead(log Address) error {
	info := JoinInfo{Conn: c.port().Info(), From: c.Address(), Group: log}
	r := consultFor(c.port(), hookJoin, c.server.Policy.Join, info)
	if r != nil {
		return r
	}
	return nil
}

func (c hostConn) AskToWrite(log Address, size int) error {
	if hook := c.server.Policy.Publish; hook != nil {
		info := SendInfo{Conn: c.port().Info(), From: c.Address(), To: log, Size: size}
		if r := ask(c.port(), hookPublish, hook, info); r != nil {
			return r
		}
	}
	return nil
}

func (c hostConn) Answer(frame []byte, f *sendq.Flusher) {
	if f == nil {
		f = &c.flusher
	}
	c.port().reply(transport.Binary, frame, f)
}

func (c hostConn) SendPage(frame []byte, f *sendq.Flusher) {
	if !c.muted.Load() && c.queue.PushPage(frame) == sendq.NeedsFlush {
		c.flush(f)
	}
}

func (c hostConn) SendHeldPage(prefix, body []byte, hold budget.Hold, f *sendq.Flusher) {
	if c.muted.Load() {
		hold.Release()
	} else if c.queue.PushHeldPage(prefix, body, hold) == sendq.NeedsFlush {
		c.flush(f)
	}
}

func (c hostConn) flush(f *sendq.Flusher) {
	if f == nil {
		c.queue.Flush()
	} else {
		f.Schedule(&c.queue)
	}
}

func (c hostConn) StoreFailed(err error) {
	if _ = c.port().checkCluster(err); c.ctx.Err() == nil && c.port().clusterLost() == nil {
		c.port().Ignored("log store failed")
		c.server.host.StoreFailed(err)
	}
}
