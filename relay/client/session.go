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
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
	"github.com/sotto-relay/sotto/transport"
)

// A session runs one connection. It writes what the outbox and the request table have, and passes
// each incoming frame to the part that handles it.
type session struct {
	// These parts outlast the session.
	cfg         *Config
	out         *outbox.Outbox
	requests    *request.Table
	subs        *subscription.Set
	channels    *endpoint.Table
	connections *exchange.Table
	records     *records.Table
	device      *store.Device // may be nil
	files       *transfer.Manager
	cards       *cardPublisher
	receiver    *receiver
	receipts    *receiptHandler
	pacer       *pacer
	skew        *skew
	relays      *relayList
	role        *roleState

	warnOfMemory func() // logs once that the relay is not durable

	transport transport.Conn // beneath conn
	conn      *brepclient.Client
	frames    *frameReader // of conn
	exchange  *exchange.Conn
	renewAt   time.Time     // when to renew the token of the login; zero means never
	askLimit  bool          // see payloadLimit
	skewed    chan struct{} // signaled when the local clock is found to be wrong
}

// run uses the connection until it ends or life is done, and returns why. It calls started as soon
// as requests can be made.
func (s *session) run(life context.Context, started func()) error {
	ctx, cancel := context.WithCancelCause(life)
	s.conn.WatchAnswers()
	relay := s.conn.Relay()
	s.out.Rewind(relay.Features&handshake.FeatureDurable != 0)
	s.cfg.Logger.Debug("client: connected", "relay", relay.Key, "handshake", relay.Version)
	if s.cfg.Durable && relay.Features&handshake.FeatureDurable == 0 {
		s.warnOfMemory()
	}
	s.cfg.Trace.Connected(relay)
	s.receiver.groups.driver.Login().Connecting()
	defer s.receiver.groups.driver.Login().Disconnected()
	s.frames = &frameReader{conn: s.conn}
	s.receiver.connect(ctx, cancel, s.frames)
	restored := s.subs.Connect() // before New returns, or a Send could not look up a card
	greeting := s.askCapabilities(ctx)
	s.receiver.groups.driver.Login().PublishCard(ctx, relay.Key)
	started()

	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		if s.cfg.Pool && life.Err() != nil {
			s.conn.Work([16]byte{}, poolwire.Work{Op: poolwire.Leave})
		}
		_ = s.conn.Close()
	})
	if s.cfg.Credential != nil && !s.isLegacy() {
		wg.Go(func() { s.renewToken(ctx) })
	}
	if s.cfg.PingInterval == 0 && s.transport.Value(netconn.BareStream{}) == true {
		wg.Go(func() { s.probe(ctx) })
	}
	s.relays.askForRelays(ctx, s.conn)
	wg.Go(func() {
		s.writeRequests(ctx, greeting) // before any message, so that the limits are known early
		wg.Go(func() { s.writeRequests(ctx, nil) })
		select {
		case <-restored: // a room accepts messages only from its members
			s.writeMessages(ctx)
		case <-ctx.Done():
		}
	})
	if !s.isLegacy() {
		if s.cfg.Secondary || s.cfg.Standby {
			s.files.Reconnected()
		}
		wg.Go(func() { s.followRole(ctx) })
	}
	err := s.read(ctx)
	if context.Cause(ctx) == errKeyArrived {
		err = errKeyArrived
	}
	s.out.Disconnect()
	cancel(nil)
	wg.Wait()
	s.subs.Disconnect()
	return err
}

// defaultPingInterval is the time between PINGs on a stream.
const defaultPingInterval = 30 * time.Second

// probe lets a Client that only listens notice a dead connection. The wait for each answer allows for the data ahead of it.
func (s *session) probe(ctx context.Context) {
	for retry.Sleep(ctx, defaultPingInterval) {
		s.conn.Probe()
	}
}

func (s *session) isLegacy() bool { return s.conn.Relay().Version == 1 }

func (s *session) isStandby() bool { return s.conn.Relay().Features&handshake.FeatureStandby != 0 }

// firstRequest returns the request for the relay's capabilities. It starts the notices of rosters (spec logs.md,
// "Notices"), and names the device whose pushes the session holds back (spec push.md, "Devices").
func (s *session) firstRequest() []byte {
	request := []byte(`{"t":"capabilities"`)
	if id := s.device.Sender().Device; id != nil && s.cfg.readsLetters() {
		request = fmt.Appendf(request, `,"device":%q`, base64.RawURLEncoding.EncodeToString(id))
	}
	return append(request, '}')
}

// askCapabilities queues the first request of a connection. The answer is handled by the goroutine
// that reads, so a wrong clock is known before it makes a later request fail.
func (s *session) askCapabilities(ctx context.Context) *request.Call {
	asked := s.cfg.Now()
	s.receiver.in.AwaitRelay()
	s.exchange = &exchange.Conn{Context: ctx, Relay: s.conn.Relay().Key, Write: s.write}
	call, _ := s.requests.Post(s.firstRequest(), func(r *frame.Response, err error) {
		forChannels := &endpoint.Conn{
			Context: ctx, Send: s.sendChannelFrame, Probe: s.conn.Probe, LetterBytes: s.out.BytesInFlight,
		}
		if d, ok := s.transport.Value(netconn.Dialed{}).(*netconn.Dialed); ok {
			forChannels.Dialed = *d
		}
		var relayTime int64
		var quota outbox.Load
		if caps, err := parseCapabilities(r, err); err == nil {
			relayTime = caps.Time
			s.pacer.adopt(caps)
			s.conn.ExpectKeepalive(time.Duration(min(caps.KeepaliveMillis, 30_000)) * time.Millisecond)
			quota = quotaOf(caps)
			s.out.SetQuota(quota)
			s.compareClocks(asked, caps.Time)
			forChannels.Supported = slices.Contains(caps.Features, "channels")
			forChannels.MaxPayload = cmp.Or(caps.Limits.MessageBytes, maxPayload)
			if ip := netconn.AddrOf(s.transport.RemoteAddr()); ip.IsValid() && caps.STUNPort > 0 && caps.STUNPort <= math.MaxUint16 {
				forChannels.STUN = netip.AddrPortFrom(ip, uint16(caps.STUNPort))
			}
			s.exchange.Features, s.exchange.Unavailable = caps.Features, caps.Unavailable
			s.exchange.Supported = slices.Contains(caps.Features, logs.Feature)
			s.exchange.MaxPayload = min(forChannels.MaxPayload, maxPayload)
		}
		s.receiver.in.LearnRelay(relayTime, quota)
		s.channels.Connect(forChannels)
		s.connections.Connect(s.exchange)
		s.receiver.groups.driver.Login().Connected(s.exchange, relayTime)
	})
	return call
}

// write sends a frame at the pace that the relay allows.
func (s *session) write(ctx context.Context, f *frame.Brep) error {
	if err := s.pacer.wait(ctx, f); err != nil {
		return err
	}
	return s.conn.Send(ctx, f)
}

// sendChannelFrame waits for the pacer after sending, not before, so that the next record collects
// the messages that are written in the meantime.
func (s *session) sendChannelFrame(ctx context.Context, payload []byte) error {
	f := frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagEphemeral, Payload: payload}
	if err := s.conn.Send(ctx, &f); err != nil {
		return err
	}
	return s.pacer.wait(ctx, &f)
}

// compareClocks measures the skew from the relay's time, if it reported one. It signals skewed if
// the difference has changed by more than a minute.
func (s *session) compareClocks(asked time.Time, relayMillis int64) {
	if relayMillis <= 0 {
		return
	}
	before := s.skew.ahead()
	s.skew.measure(asked, time.UnixMilli(relayMillis), s.cfg.Now())
	if (s.skew.ahead() - before).Abs() > time.Minute {
		signal(s.skewed)
	}
	if clock := s.skew.report(); clock != nil && before.Abs() <= reportSkew {
		s.cfg.Logger.Warn("client: " + clock.Error())
		s.cfg.Trace.ClockSkew(clock)
	}
}

// payloadLimit returns the size of the largest payload that may be sent on this connection.
// A relay answers a larger one by closing the connection, so resending it would block all
// later messages. Few relays lower the limit, so they are asked only after that has happened.
func (s *session) payloadLimit(ctx context.Context) int {
	if s.askLimit {
		if caps, err := getCapabilities(ctx, s.requests); err == nil && caps.Limits.MessageBytes > 0 {
			return caps.Limits.MessageBytes
		}
		return maxPayload
	}
	return math.MaxInt // see sender.checkSize
}

// writeRequests sends requests at the pace that the relay allows, up to last unless that is nil.
func (s *session) writeRequests(ctx context.Context, last *request.Call) {
	for more := true; more; {
		call, err := s.requests.Next(ctx)
		if err != nil {
			return
		}
		more = last == nil || call.Number < last.Number
		if s.isLegacy() {
			s.requests.Settle(call.Number, nil, ErrLegacySession)
			continue
		}
		f := frame.Brep{Type: frame.TypeRequest, ID: call.ID, Payload: frame.AppendRequest(nil, call.Number, call.Body)}
		if s.write(ctx, &f) != nil {
			return
		}
	}
}

// writeMessages sends the outbox at the pace that the relay allows.
func (s *session) writeMessages(ctx context.Context) {
	legacy, limit := s.isLegacy(), s.payloadLimit(ctx)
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
		if s.out.MayBeDuplicate(m) && s.cards.directory.isKnownLegacy(ctx, m.To) {
			s.out.Release(m)
			continue
		}
		frames := []*frame.Brep{&f}
		if !m.Deadline.IsZero() && !m.IsEphemeral() && !legacy {
			frames = []*frame.Brep{lifetimeFrame(f.ID, time.Until(m.Deadline)), &f}
		}
		for _, f := range frames {
			if s.pacer.wait(ctx, f) != nil {
				return
			}
		}
		if !s.out.MaySend(m) { // after the wait
			continue
		}
		current, _ := s.role.get()
		if s.cfg.Pool { // a stored answer to this letter could go to any of the workers
			current = roleSecondary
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
func sessionFlags(m *outbox.Message, features uint32, current sessionRole) (flags uint8) {
	if m.AsksToStore(features&handshake.FeatureDurable != 0) {
		flags |= frame.FlagStore
	}
	if features&handshake.FeatureSecondary != 0 && current != rolePrimary && !m.IsEphemeral() {
		flags |= frame.FlagSecondary
	}
	return flags
}

// read dispatches incoming frames until the connection ends, and returns why.
func (s *session) read(ctx context.Context) error {
	var waited int64 // what the previous frame said, if it was WAITED
	for {
		if err := s.receiver.in.AwaitRoom(ctx); err != nil {
			return err
		}
		f, err := s.frames.next()
		since := waited
		waited = 0
		switch {
		case errors.Is(err, transport.ErrTooLarge):
			s.receiver.count.drop(crypto.PublicKey{}, err)
		case err != nil:
			return err
		case f.IsChannel():
			s.channels.Deliver(&f)
			inbound.AckUnread(s.conn, &f) // if a relay has stored the frame, it takes a place in the window
		case isLetter(f.Type):
			s.receiver.receive(s.conn, &f, since)
		case f.Type == frame.TypeWaited && len(f.Payload) == 8:
			waited = int64(binary.BigEndian.Uint64(f.Payload))
		case f.Type == frame.TypeJob:
			s.receiver.announced.add(&f)
		case f.Type == frame.TypeReceipt:
			if f.Flags&frame.FlagUncharged != 0 {
				s.pacer.refund()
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
			s.relays.learn(s.conn, f.Payload)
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
	case err != nil: // it may be from a newer protocol
	case r.Req == 0 && r.Type == logs.NoticeEvent:
		s.receiver.groups.driver.Login().Notice(r.Payload)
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

// signal wakes the reader of a channel with a capacity of one, without blocking.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
