package relay

import (
	"math"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/transport"
)

// logConn implements loghost.Conn.
type logConn struct{ *portEvents }

func (c logConn) Batch() uint32      { return c.reader.batches }
func (c logConn) Announce(a Address) { c.server.announceLog(a) }
func (c logConn) SharesPages() bool  { return c.queue.SharesPages() }
func (c logConn) WaitForRoom() bool {
	return c.queue.WaitForPageRoom(c.ctx, c.server.limits.FlushBytes)
}

func (c logConn) WaitForSmallRoom() bool { return c.queue.WaitForPageRoom(c.ctx, math.MaxInt) }

func (c logConn) Permissions() (read, write bool) {
	permit := c.auth.current()
	if permit.Logs != nil {
		return permit.Logs.Read, permit.Logs.Write
	}
	unrestricted := permit.Topics == nil && permit.Groups == nil
	return unrestricted, unrestricted
}

func (c logConn) FilePermissions() (read, write bool) {
	permit := c.auth.current()
	if permit.Files != nil {
		return permit.Files.Read, permit.Files.Write
	}
	unrestricted := permit.Topics == nil && permit.Groups == nil && permit.Logs == nil
	return unrestricted, unrestricted
}

func (c logConn) AskToRead(log Address) error {
	if r := c.port().askToJoin(c.server.Policy.Join, log); r != nil {
		return r
	}
	return nil
}

func (c logConn) CheckRead(log Address) error {
	info := JoinInfo{Conn: c.port().Info(), From: c.Address(), Group: log}
	r := consultFor(c.port(), c.server.Policy.Join, info)
	if r != nil {
		return r
	}
	return nil
}

func (c logConn) AskToWrite(log Address, size int) error {
	if hook := c.server.Policy.Publish; hook != nil {
		if r := ask(c.port(), hook, SendInfo{Conn: c.port().Info(), From: c.Address(), To: log, Size: size}); r != nil {
			return r
		}
	}
	return nil
}

func (c logConn) Answer(frame []byte, f *sendq.Flusher) {
	if f == nil {
		f = &c.flusher
	}
	c.port().reply(transport.Binary, frame, f)
}

func (c logConn) SendPage(frame []byte) {
	if !c.muted.Load() && c.queue.PushPage(frame) == sendq.NeedsFlush {
		c.queue.Flush()
	}
}

func (c logConn) SendHeldPage(prefix, body []byte, hold budget.Hold) {
	if c.muted.Load() {
		hold.Release()
	} else if c.queue.PushHeldPage(prefix, body, hold) == sendq.NeedsFlush {
		c.queue.Flush()
	}
}

func (c logConn) StoreFailed(err error) {
	if _ = c.port().checkCluster(err); c.ctx.Err() == nil && c.port().clusterLost() == nil {
		c.port().Ignored("log store failed")
		c.server.log.Debug("cannot access a log", "err", err) // any member can repeat it
	}
}
