package client

import (
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// run connects and reconnects until the Client ends.
func (c *Client) run() {
	var beside sync.WaitGroup
	beside.Go(func() { c.keys.Run(c.life) })
	beside.Go(c.files.Run)
	beside.Go(func() { c.notices.run(c.life) })
	beside.Go(c.clearOld)
	defer func() {
		c.kill()            // it is, unless run panics
		c.in.close(c.Err()) // after all that was read is in it
		beside.Wait()
		if c.out.journal != nil {
			c.out.journal.Close()
		}
		close(c.done)
	}()
	var redirect *destination
	backoff := c.cfg.backoff()
	for {
		c.out.tend()
		session, err := c.connector.connect(c.life, redirect)
		permanent := c.connector.relays.hopeless()
		if err == nil {
			start := time.Now()
			err = c.serve(session)
			permanent = isPermanent(err) && !c.isExpired(err)
			if backoff.ResetIfStable(start) {
				c.connector.relays.forgetFailures()
			}
		}
		switch {
		case c.life.Err() != nil:
			return
		case permanent:
			c.end(err)
			return
		}
		if !c.pause(backoff.Next(), err) {
			return
		}
		redirect = c.connector.redirect(err)
	}
}

// pause reports a failure and waits for d, or longer if the relay has asked for that. It returns
// false if the Client has ended.
func (c *Client) pause(d time.Duration, err error) bool {
	c.mu.Lock()
	before := c.last
	c.last = err
	c.mu.Unlock()
	c.attempted.Do(func() { close(c.tried) })
	if errors.Is(err, transport.ErrRejected) && !errors.Is(before, transport.ErrRejected) {
		c.cfg.Logger.Warn("client: the server rejected the connection; check the URL and the credentials", "err", err)
	}
	var re *brepconn.RelayError
	if errors.As(err, &re) { // a relay that goes away spreads its clients' return
		d = max(d, min(re.RetryAfter, c.cfg.BackoffMax))
	}
	c.cfg.Logger.Debug("client: not connected", "err", err, "retry_in", d)
	c.cfg.Trace.Disconnected(err, d)
	return retry.Sleep(c.life, d)
}
