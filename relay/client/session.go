package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// serve uses a connection until it, or the Client, ends, and returns why.
func (c *Client) serve(s *brepconn.Client) error {
	ctx, cancel := context.WithCancel(c.life)
	c.out.rewind(s.Relay().Features&handshake.FeatureDurable != 0)
	c.cfg.Logger.Debug("client: connected", "relay", s.Relay().Key, "handshake", s.Relay().Version)
	c.cfg.Trace.Connected(s.Relay())
	answered := c.stand.begin() // before New returns, or a Send finds nobody to ask for a card
	skewed := make(chan struct{}, 1)
	c.askCapabilities(skewed)
	c.connected.Do(func() { close(c.online) })
	c.attempted.Do(func() { close(c.tried) })

	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		_ = s.Close()
	})
	if c.cfg.Credential != nil && s.Relay().Version > 1 {
		renewAt := c.connector.renewAt
		wg.Go(func() { c.renew(ctx, renewAt) })
	}
	c.connector.relays.askForRelays(ctx, s)
	wg.Go(func() { c.writeRequests(ctx, s) })
	wg.Go(func() {
		select {
		case <-answered: // a room takes nothing from who is not in it yet
			c.write(ctx, s)
		case <-ctx.Done():
		}
	})
	if s.Relay().Version > 1 {
		if c.cfg.Secondary {
			c.files.Reconnected()
			wg.Go(func() { c.offerCard(ctx) })
		} else {
			wg.Go(func() { c.keepCard(ctx) })
			wg.Go(func() { c.keepAttached(ctx, s.Relay().Key, skewed) })
		}
	}
	err := c.read(ctx, s)
	cancel()
	wg.Wait()
	c.stand.sever()
	if re, ok := errors.AsType[*brepconn.RelayError](err); ok && re.Code == frame.CodeTooLarge {
		c.askLimit = true
	}
	return err
}

// askCapabilities queues the first request of a connection. The answer is handled by the goroutine
// that reads, so a wrong clock is known before it makes a later request fail.
func (c *Client) askCapabilities(skewed chan<- struct{}) {
	asked := c.cfg.Now()
	_, _ = c.ask.add([]byte(capabilitiesRequest), false, func(r *frame.Response, err error) {
		if said, err := parseCapabilities(r, err); err == nil {
			c.adopt(said, asked, skewed)
		}
	})
}

// adopt takes over the relay's rates and compares clocks with it. It signals skewed if the
// difference has changed by more than a minute.
func (c *Client) adopt(said *frame.Capabilities, asked time.Time, skewed chan<- struct{}) {
	c.pacer.adopt(said)
	if said.Time <= 0 {
		return
	}
	before := c.skew.ahead()
	c.skew.measure(asked, time.UnixMilli(said.Time), c.cfg.Now())
	if (c.skew.ahead() - before).Abs() > time.Minute {
		signal(skewed)
	}
	if clock := c.skew.report(); clock != nil && before.Abs() <= reportSkew {
		c.cfg.Logger.Warn("client: " + clock.Error())
		c.cfg.Trace.ClockSkew(clock)
	}
}

// payloadLimit returns the size of the largest payload that may be sent on this connection.
// A relay answers a larger one by closing the connection, so resending it would block all
// later messages. Few relays lower the limit, so they are asked only after that has happened.
func (c *Client) payloadLimit(ctx context.Context) int {
	if c.askLimit {
		if said, err := c.Capabilities(ctx); err == nil && said.Limits.MessageBytes > 0 {
			return said.Limits.MessageBytes
		}
	}
	return maxPayload
}

// write sends what is pending, at the pace that relays allow.
func (c *Client) write(ctx context.Context, s *brepconn.Client) {
	legacy, limit := s.Relay().Version == 1, c.payloadLimit(ctx)
	for {
		p, err := c.out.next(ctx)
		if err != nil {
			return
		}
		id := p.frame.ID
		if legacy && (p.frame.Type >= frame.TypeRequest || p.frame.Flags&frame.FlagEphemeral != 0) {
			c.out.fail(id, ErrLegacySession)
			continue
		}
		if len(p.frame.Payload) > limit {
			c.out.fail(id, &RefusedError{frame.CodeTooLarge, fmt.Sprintf("the relay accepts payloads of up to %d bytes", limit)})
			continue
		}
		if c.pacer.wait(ctx, &p.frame) != nil {
			return
		}
		if !c.out.has(p) { // any more
			continue
		}
		f := p.frame
		f.Flags |= p.sessionFlags(s.Relay().Features)
		if s.Send(ctx, &f) != nil {
			return
		}
		if legacy {
			c.out.receive(id, Written)
		}
	}
}

// sessionFlags returns the flags of a message that depend on the features of the session.
func (p *pending) sessionFlags(features uint32) (flags uint8) {
	// What a relay stores only in memory is resent until it is read. The recipient of an unsealed
	// message may be a legacy client, which would never say so and would see every copy.
	if p.storeFirst && (p.frame.Type == frame.TypeSealed || features&handshake.FeatureDurable != 0) {
		flags |= frame.FlagStore
	}
	if features&handshake.FeatureSecondary != 0 && !p.isFleeting() {
		flags |= frame.FlagSecondary
	}
	return flags
}

// read takes what comes until the connection ends, and returns why.
func (c *Client) read(ctx context.Context, s *brepconn.Client) error {
	for {
		if err := c.awaitRoom(ctx); err != nil {
			return err
		}
		f, err := s.Receive()
		switch {
		case errors.Is(err, transport.ErrTooLarge):
			c.drop(crypto.PublicKey{}, err)
		case err != nil:
			return err
		case isLetter(f.Type):
			c.receive(s, &f)
		case f.Type == frame.TypeReceipt:
			if r, err := frame.DecodeReceipt(f.Payload); err == nil {
				c.receipt(&r)
			}
		case f.Type == frame.TypeResponse:
			c.answered(f.Payload)
		case f.Type == frame.TypeMessage, f.Type == frame.TypeRoomMessage:
			c.stand.deliver(&f)
		case f.Type == frame.TypeNodeInfo:
			c.connector.relays.learn(s, f.Payload)
		case f.Type == frame.TypeError:
			if e, err := frame.DecodeError(f.Flags, f.Payload); err == nil {
				refused := &RefusedError{e.Code, e.Sentence}
				c.out.fail(e.ID, refused)
				c.ask.refuse(e.ID, refused)
			}
		}
	}
}

// awaitRoom waits until the application has taken letters, if there are more than
// a relay with a window has handed out.
func (c *Client) awaitRoom(ctx context.Context) error {
	for c.in.isFull() {
		select {
		case <-c.in.taken:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// receipt takes the relay's word, or that of the recipient if it has signed.
func (c *Client) receipt(r *frame.Receipt) {
	switch r.Status {
	case frame.ReceiptHandedOver:
		c.out.receive(r.ID, Handed)
	case frame.ReceiptStored:
		c.out.receive(r.ID, Stored)
	case frame.ReceiptAcknowledged:
		c.acknowledged(r)
	case frame.ReceiptExpired:
		c.out.fail(r.ID, ErrUnread)
	default:
		c.out.fail(r.ID, &RefusedError{r.Code, r.Reason})
	}
}

// acknowledged takes a receipt that the recipient has signed.
func (c *Client) acknowledged(r *frame.Receipt) {
	to, ok := c.out.recipient(r.ID)
	switch {
	case !ok:
		c.out.forgetOriginal(r.Recipient, r.ID)
	case brepconn.VerifyAck(r, c.cfg.Identity.Public(), to) != nil:
		if !c.forged { // once, or a relay could fill the log
			c.forged = true
			c.cfg.Logger.Warn("client: ignoring a read receipt without the recipient's signature", "to", to)
		}
		c.cfg.Trace.BadReceipt(to, r.ID)
		c.out.receive(r.ID, Handed) // or a recipient could hold up what goes to others
	default:
		c.out.receive(r.ID, Read)
	}
}
