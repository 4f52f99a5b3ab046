package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/transport"
)

// A session runs one connection. It writes what the outbox and the request table have, and passes each incoming frame to
// the part of the Client that handles it.
type session struct {
	*Client
	conn *connection.Conn

	// exchange is the connection as logs, groups, records and stored files use it.
	exchange *exchange.Conn
}

// serve implements connection.Handler.
func (c *Client) serve(life context.Context, conn *connection.Conn) error {
	c.receiver.isSecondary = conn.Granted == connection.Secondary
	c.receiver.unreadable.reset() // The relay delivers the unreadable letters again.
	defer c.receiver.unreadable.warnNow()

	s := &session{Client: c, conn: conn}
	err := s.run(life)
	if c.mode.StandsBy() {
		c.receiver.in.Surrender() // Another session may get these letters now.
	}
	return err
}

// run uses the connection until it ends or life is done, and returns why.
func (s *session) run(life context.Context) error {
	ctx, cancel := context.WithCancelCause(life)
	s.conn.WatchAnswers()
	relay := s.conn.Relay()
	s.out.Rewind(relay.Features&handshake.FeatureDurable != 0)
	s.cfg.Logger.Debug("client: connected", "relay", relay.Key, "handshake", relay.Version)
	if s.cfg.Durable && relay.Features&handshake.FeatureDurable == 0 {
		s.warnOfMemory()
	}
	if s.conn.IsLegacy() {
		s.cards.SkipFirst()
	}
	s.cfg.Trace.Connected(relay)
	s.groups.driver.Login().Connecting()
	defer s.groups.driver.Login().Disconnected()
	s.receiver.connect(ctx, cancel, s.conn)
	restored := s.subs.Connect() // This must happen before New returns, or a Send could not look up a card.
	greeting := s.askCapabilities(ctx)
	s.groups.driver.Login().PublishCard(ctx, relay.Key)
	s.conn.Start()

	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		if s.mode.IsWorker() && life.Err() != nil {
			s.conn.Work([16]byte{}, poolwire.Work{Op: poolwire.Leave})
		}
		_ = s.conn.Close()
	})
	s.conn.Maintain(ctx, &wg)
	wg.Go(func() {
		s.conn.WriteRequests(ctx, greeting) // The greeting precedes all messages, so that the limits are known early.
		wg.Go(func() { s.conn.WriteRequests(ctx, nil) })
		select {
		case <-restored: // Rooms are rejoined first, since a room accepts messages only from its members.
			s.writeMessages(ctx)
		case <-ctx.Done():
		}
	})
	if !s.conn.IsLegacy() {
		if !s.mode.IsExclusive() {
			s.files.Reconnected()
		}
		wg.Go(func() { s.followRole(ctx) })
	}
	err := s.read(ctx)
	if context.Cause(ctx) == cards.ErrKeyArrived {
		err = cards.ErrKeyArrived
	}
	s.out.Disconnect()
	cancel(nil)
	wg.Wait()
	s.subs.Disconnect()
	return err
}

// firstRequest returns the request for the relay's capabilities. It starts the notices of rosters (spec logs.md,
// "Notices"), and names the device whose pushes the session holds back (spec push.md, "Devices").
func (s *session) firstRequest() []byte {
	request := []byte(`{"t":"capabilities"`)
	if id := extension.PartsOf(s.Client).Device.Sender().Device; id != nil && s.mode.ReadsLetters() {
		request = fmt.Appendf(request, `,"device":%q`, base64.RawURLEncoding.EncodeToString(id))
	}
	return append(request, '}')
}

// askCapabilities queues the first request of a connection. The answer is handled by the goroutine
// that reads, so a wrong clock is known before it makes a later request fail.
func (s *session) askCapabilities(ctx context.Context) *request.Call {
	asked := s.cfg.Now()
	s.receiver.in.AwaitRelay()
	s.exchange = &exchange.Conn{Context: ctx, Relay: s.conn.Relay().Key, Write: s.conn.Write}
	call, _ := s.requests.Post(s.firstRequest(), func(r *frame.Response, err error) {
		forChannels := &endpoint.Conn{
			Context: ctx, Send: s.conn.WriteChannelFrame, Probe: s.conn.Probe, LetterBytes: s.out.BytesInFlight,
		}
		if d, ok := s.conn.Transport.Value(netconn.Dialed{}).(*netconn.Dialed); ok {
			forChannels.Dialed = *d
		}
		var relayTime int64
		var quota outbox.Load
		if caps, err := request.ParseCapabilities(r, err); err == nil {
			relayTime = caps.Time
			s.conn.Adopt(caps, asked)
			quota = quotaOf(caps)
			s.out.SetQuota(quota)
			forChannels.Supported = slices.Contains(caps.Features, "channels")
			forChannels.MaxPayload = cmp.Or(caps.Limits.MessageBytes, maxPayload)
			ip := netconn.AddrOf(s.conn.Transport.RemoteAddr())
			if ip.IsValid() && caps.STUNPort > 0 && caps.STUNPort <= math.MaxUint16 {
				forChannels.STUN = netip.AddrPortFrom(ip, uint16(caps.STUNPort))
			}
			s.exchange.Features, s.exchange.Unavailable = caps.Features, caps.Unavailable
			s.exchange.Supported = slices.Contains(caps.Features, logs.Feature)
			s.exchange.MaxPayload = min(forChannels.MaxPayload, maxPayload)
		}
		s.receiver.in.LearnRelay(relayTime, quota)
		s.channels.Connect(forChannels)
		s.connections.Connect(s.exchange)
		s.groups.driver.Login().Connected(s.exchange, relayTime)
	})
	return call
}

// writeMessages sends the outbox at the pace that the relay allows.
func (s *session) writeMessages(ctx context.Context) {
	legacy, limit := s.conn.IsLegacy(), s.conn.PayloadLimit(ctx)
	for {
		m, err := s.out.Next(ctx)
		if err != nil {
			return
		}
		f := m.Frame
		if legacy && (f.Type >= frame.TypeRequest || f.Flags&frame.FlagEphemeral != 0) {
			s.out.Fail(f.ID, ErrLegacySession)
			continue
		}
		if len(f.Payload) > limit {
			s.out.Fail(f.ID, &RefusedError{frame.CodeTooLarge, fmt.Sprintf("the relay accepts payloads of up to %d bytes", limit)})
			continue
		}
		if s.out.MayBeDuplicate(m) && s.directory.IsKnownLegacy(ctx, m.To) {
			s.out.Release(m)
			continue
		}
		frames := []*frame.Brep{&f}
		if !m.Deadline.IsZero() && !m.IsEphemeral() && !legacy {
			frames = []*frame.Brep{lifetimeFrame(f.ID, time.Until(m.Deadline)), &f}
		}
		for _, f := range frames {
			if s.keeper.Pacer.Wait(ctx, f) != nil {
				return
			}
		}
		if !s.out.MaySend(m) { // The message may have ended or been held back during the wait.
			continue
		}
		current, _ := s.keeper.Role.Get()
		if s.mode.IsWorker() { // A stored answer to this letter could go to any of the workers.
			current = connection.Secondary
		}
		f.Flags |= sessionFlags(m, s.conn.Relay().Features, current)
		if s.conn.Send(ctx, frames...) != nil {
			return
		}
		if legacy {
			s.out.Confirm(f.ID, outbox.Written)
		}
	}
}

// sessionFlags returns the flags of a message that depend on the features and the role of the session.
func sessionFlags(m *outbox.Message, features uint32, current connection.Role) (flags uint8) {
	if m.AsksToStore(features&handshake.FeatureDurable != 0) {
		flags |= frame.FlagStore
	}
	if features&handshake.FeatureSecondary != 0 && current != connection.Primary && !m.IsEphemeral() {
		flags |= frame.FlagSecondary
	}
	return flags
}

// read dispatches incoming frames until the connection ends, and returns why.
func (s *session) read(ctx context.Context) error {
	var waited int64 // waited is the value of the previous frame, if that was WAITED.
	for {
		if err := s.receiver.in.AwaitRoom(ctx); err != nil {
			return err
		}
		f, err := s.conn.Frames.Next()
		since := waited
		waited = 0
		switch {
		case errors.Is(err, transport.ErrTooLarge):
			s.count.drop(crypto.PublicKey{}, err)
		case err != nil:
			return err
		case f.IsChannel():
			s.channels.Deliver(&f)
			inbound.AckUnread(s.conn.Client, &f) // If a relay has stored the frame, it takes a place in the window.
		case isLetter(f.Type):
			s.receiver.receive(s.conn.Client, &f, since)
		case f.Type == frame.TypeWaited && len(f.Payload) == 8:
			waited = int64(binary.BigEndian.Uint64(f.Payload))
		case f.Type == frame.TypeJob:
			s.receiver.announced.add(&f)
		case f.Type == frame.TypeReceipt:
			if f.Flags&frame.FlagUncharged != 0 {
				s.keeper.Pacer.Refund()
			}
			if r, err := frame.DecodeReceipt(f.Payload); err == nil {
				s.receipts.handle(&r, f.Flags)
			}
		case f.Type == frame.TypeResponse:
			s.handleResponse(f.Payload)
		case f.Type == frame.TypeMessage, f.Type == frame.TypeRoomMessage:
			s.subs.Deliver(&f)
		case f.Type == frame.TypeLogReply:
			s.exchange.Deliver(&f)
		case f.Type == frame.TypeFileReply:
			s.exchange.DeliverFile(&f)
		case f.Type == frame.TypeNodeInfo:
			s.keeper.LearnRelays(s.conn.Relay(), f.Payload)
		case f.Type == frame.TypeError:
			if e, err := frame.DecodeError(f.Flags, f.Payload); err == nil {
				refused := &RefusedError{e.Code, e.Sentence}
				s.out.Refuse(e.ID, refused)
				s.requests.Fail(e.ID, refused)
			}
		}
	}
}

func (s *session) handleResponse(payload []byte) {
	r, err := frame.DecodeResponse(bytes.Clone(payload))
	switch {
	case err != nil: // A response that cannot be decoded is ignored.
	case r.Req == 0 && r.Type == logs.NoticeEvent:
		s.groups.driver.Login().Notice(r.Payload)
	case r.Req == 0 && r.Type == recordwire.NoticeEvent:
		s.records.Notice()
	case r.Req == 0 && r.Type == role.NoticeEvent:
		s.changeRole(r.Payload)
	case r.Req == 0 && r.Type == poolwire.WaitsEvent:
		s.cfg.Trace.PoolWaits()
	case r.Req == 0:
		s.subs.Notify(r)
	case r.Refused:
		s.requests.Settle(r.Req, nil, &RefusedError{r.Code, r.Reason})
	default:
		s.requests.Settle(r.Req, r, nil)
	}
}
