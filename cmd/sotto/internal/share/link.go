package share

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// The first byte of each message.
const (
	msgOffer      = 1  // sender: the offer, in JSON
	msgAccept     = 2  // receiver: whether it can resume
	msgData       = 3  // sender: a part of the content
	msgProgress   = 4  // receiver: the bytes of files that it has written, as u64
	msgEnd        = 5  // sender: the content is complete
	msgDone       = 6  // receiver: everything is on disk
	msgFail       = 7  // either: why it gives up, as text
	msgCompressed = 8  // sender: like msgData, as a zstd frame
	msgHashes     = 9  // sender: the hashes of blocks that it is about to send
	msgLacks      = 10 // receiver: which of those it needs, as a bitmap
	msgNotice     = 11 // either: an entry that is left out or renamed, in JSON
	msgLater      = 12 // receiver, instead of msgAccept: why it cannot answer, as text
)

const (
	chunkSize = 128 << 10 // chunkSize limits the content in one message.
	maxReason = 1024

	// farewellTime is how long a side that was interrupted tries to tell the other.
	farewellTime = 2 * time.Second
)

var errProtocol = errors.New("the other side has sent an unexpected message")

// A peerError is the reason that the other side has given for a failure.
type peerError struct {
	role, reason string
	later        bool // the receiver wants to try again with the same code
}

func (e *peerError) Error() string {
	return fmt.Sprintf("the %s has stopped the transfer: %.*q", e.role, maxReason, e.reason)
}

// A toldError has a wording for the other side, who is not to learn local paths and remedies.
type toldError struct {
	error
	reason string
}

func (e *toldError) Unwrap() error { return e.error }

// A laterError asks the sender to keep the code valid.
type laterError struct{ toldError }

// A link carries the messages of one transfer. It reads all the time, so a side learns of the other's
// failure whatever it is waiting for. For a stored file, it has only ctx, the counters and the notices.
type link struct {
	ch       *channel.Channel
	ctx      context.Context // ends with an interrupt, the channel or the other side; see its cause
	incoming chan []byte
	lacks    chan []byte  // buffered, so that these answers do not hold up what follows them
	done     atomic.Int64 // the bytes of files that the receiver has written
	notices  *noticeBoard

	relayRate atomic.Int64 // the relay's limit in bytes a second, once it is known
}

// converse calls do with a link to the peer, whose role is given, and closes the channel. If do fails, it
// tries to tell the peer why, for up to timeout.
func converse(interrupt context.Context, ch *channel.Channel, role string, timeout time.Duration, notices *noticeBoard, do func(*link) error) error {
	ctx, cancel := context.WithCancelCause(interrupt)
	l := &link{ch: ch, ctx: ctx, incoming: make(chan []byte), lacks: make(chan []byte, maxUnanswered), notices: notices}
	go func() { cancel(l.read(role)) }()
	err := do(l)
	cancel(nil)
	if err == nil || err == meet.ErrWaitAgain || errors.As(err, new(*peerError)) {
		_ = ch.Close() // the outcome is known
		return err
	}
	kind, reason, parent := byte(msgFail), err.Error(), interrupt
	if told, ok := errors.AsType[*toldError](err); ok {
		reason = told.reason
	}
	if later, ok := errors.AsType[*laterError](err); ok {
		kind, reason = msgLater, later.reason
	}
	if interrupt.Err() != nil {
		kind, reason, parent, timeout = msgFail, console.ErrInterrupted.Error(), context.WithoutCancel(interrupt), farewellTime
	}
	farewell, stop := context.WithTimeout(parent, timeout)
	defer stop()
	if ch.Send(farewell, append([]byte{kind}, reason[:min(len(reason), maxReason)]...)) != nil || ch.Shutdown(farewell) != nil {
		ch.Abort() // Abort does not wait behind the content.
	}
	return err
}

// read passes messages on until the link ends, and returns why it has.
func (l *link) read(role string) error {
	for {
		m, err := l.ch.Receive(l.ctx)
		switch {
		case err == io.EOF:
			return channel.ErrPeerClosed
		case errors.Is(err, channel.ErrAborted): // see converse
			return &peerError{role: role, reason: console.ErrInterrupted.Error()}
		case err != nil:
			return err
		case len(m) == 0:
			return errProtocol
		case m[0] == msgFail, m[0] == msgLater:
			return &peerError{role, string(m[1:]), m[0] == msgLater}
		case m[0] == msgNotice:
			if err := l.notices.receive(m[1:]); err != nil {
				return err
			}
			continue
		case m[0] == msgLacks && role == "receiver" && len(l.lacks) < cap(l.lacks):
			l.lacks <- m[1:]
			continue
		case m[0] == msgProgress && len(m) == 1+8 && role == "receiver":
			l.done.Store(int64(binary.BigEndian.Uint64(m[1:]) % maxTotal))
			continue
		}
		select {
		case l.incoming <- m:
		case <-l.ctx.Done():
		}
	}
}

func (l *link) next() (kind byte, body []byte, err error) {
	select {
	case m := <-l.incoming:
		return m[0], m[1:], nil
	case <-l.ctx.Done():
		return 0, nil, context.Cause(l.ctx)
	}
}

// rateLimit returns the bytes a second to which the link is limited, or 0.
func (l *link) rateLimit() int64 {
	if l.ch.Path().Direct {
		return 0
	}
	return l.relayRate.Load()
}

func (l *link) nextLacks() ([]byte, error) {
	select {
	case body := <-l.lacks:
		return body, nil
	case <-l.ctx.Done():
		return nil, context.Cause(l.ctx)
	}
}

// expect returns the body of the next message, which must be of this kind.
func (l *link) expect(want byte) ([]byte, error) {
	kind, body, err := l.next()
	if err == nil && kind != want {
		err = errProtocol
	}
	return body, err
}

func (l *link) send(message ...byte) error {
	if l.ch.Send(l.ctx, message) == nil {
		return nil
	}
	for { // the peer's reason may be among the messages that have arrived
		if _, _, err := l.next(); err != nil {
			return err
		}
	}
}
