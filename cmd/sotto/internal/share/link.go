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
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// The first byte of each message.
const (
	msgOffer    = 1 // sender: the offer, in JSON
	msgAccept   = 2 // receiver
	msgData     = 3 // sender: a part of the content
	msgProgress = 4 // receiver: the bytes of files that it has written, as u64
	msgEnd      = 5 // sender: the content is complete
	msgDone     = 6 // receiver: everything is on disk
	msgFail     = 7 // either: why it gives up, as text
)

const (
	chunkSize = 128 << 10 // of the content in one message
	maxReason = 1024

	// farewellTime is how long a side that was interrupted tries to tell the other.
	farewellTime = 2 * time.Second
)

var errProtocol = errors.New("the other side has sent an unexpected message")

// A peerError is the reason that the other side has given for a failure.
type peerError struct{ role, reason string }

func (e *peerError) Error() string {
	return fmt.Sprintf("the %s has stopped the transfer: %.*q", e.role, maxReason, e.reason)
}

// A toldError has a wording for the other side, who is not to learn local paths and remedies.
type toldError struct {
	error
	reason string
}

func (e *toldError) Unwrap() error { return e.error }

// A link carries the messages of one transfer. It reads all the time, so a side learns of the other's
// failure whatever it is waiting for.
type link struct {
	ch       *channel.Channel
	ctx      context.Context // ends with an interrupt, the channel or the other side; see its cause
	incoming chan []byte
	done     atomic.Int64 // the bytes of files that the receiver has written
}

// converse calls do with a link to the peer, whose role is given, and closes the channel. If do fails, it
// tries to tell the peer why, for up to timeout.
func converse(interrupt context.Context, ch *channel.Channel, role string, timeout time.Duration, do func(*link) error) error {
	ctx, cancel := context.WithCancelCause(interrupt)
	l := &link{ch: ch, ctx: ctx, incoming: make(chan []byte)}
	go func() { cancel(l.read(role)) }()
	err := do(l)
	cancel(nil)
	if err == nil || errors.As(err, new(*peerError)) {
		_ = ch.Close() // the outcome is known
		return err
	}
	reason, parent := err.Error(), interrupt
	if told, ok := errors.AsType[*toldError](err); ok {
		reason = told.reason
	}
	if interrupt.Err() != nil {
		reason, parent, timeout = console.ErrInterrupted.Error(), context.WithoutCancel(interrupt), farewellTime
	}
	farewell, stop := context.WithTimeout(parent, timeout)
	defer stop()
	if ch.Send(farewell, append([]byte{msgFail}, reason[:min(len(reason), maxReason)]...)) != nil || ch.Shutdown(farewell) != nil {
		ch.Abort() // which does not wait behind the content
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
			return &peerError{role, console.ErrInterrupted.Error()}
		case err != nil:
			return err
		case len(m) == 0:
			return errProtocol
		case m[0] == msgFail:
			return &peerError{role, string(m[1:])}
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

// A contentWriter sends what is written to it in messages of up to chunkSize.
type contentWriter struct {
	link    *link
	message []byte
}

func newContentWriter(l *link) *contentWriter {
	return &contentWriter{l, append(make([]byte, 0, 1+chunkSize), msgData)}
}

func (w *contentWriter) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n := min(len(b)-written, cap(w.message)-len(w.message))
		w.message = append(w.message, b[written:written+n]...)
		if written += n; len(w.message) == cap(w.message) {
			err = w.flush()
		}
	}
	return written, err
}

func (w *contentWriter) flush() error {
	message := w.message
	w.message = w.message[:1]
	return w.link.send(message...)
}

// A contentReader returns the content, and io.EOF only after the sender has declared it complete.
type contentReader struct {
	link *link
	rest []byte
	err  error
}

func (r *contentReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		switch kind, body, err := r.link.next(); {
		case err != nil:
			r.err = err
		case kind == msgData:
			r.rest = body
		case kind == msgEnd:
			r.err = io.EOF
		default:
			r.err = errProtocol
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
