package tunnel

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/relay/client/channel"
)

// A localStream is what a channel is joined to on this machine. One goroutine reads from it, and
// another writes.
type localStream interface {
	io.ReadWriter
	CloseWrite() error

	// IsSocket reports whether the stream is a connection, whose two directions close or fail together.
	IsSocket() bool

	// IsClosed reports whether the other end, whose stream has ended, is known not to read any more either.
	IsClosed() bool
}

// errLocalClosed is returned by the Write of a localStream whose other end has closed or reset the
// connection. What it sent before can still be read, and Read then tells how it ended.
var errLocalClosed = errors.New("the connection is closed")

// A localError is a failure of a localStream, as opposed to one of its channel.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

// errAbortedAtOnce is how the dialer sees a target that sotto expose cannot reach. The stream has no
// preamble that could say so, because either end may be a program that uses package channel.
var errAbortedAtOnce = errors.New("the peer aborted the connection before it sent anything")

// splice copies between ch and local until both directions have ended, and passes on the end of each
// separately. It returns nil if the peer has acknowledged everything. Otherwise it aborts ch. What either
// end has sent before it failed is passed on first, unless the other takes none of it for the timeout.
// It does not wait for calls of local that are blocked; the caller closes local to end them.
func splice(ctx context.Context, ch *channel.Channel, local localStream, timeout time.Duration) error {
	s := &splicer{channel: ch, remote: ch.NetConn(), local: local, timeout: timeout}
	err := s.copy(ctx)
	if err == nil {
		_ = s.remote.Close() // unlike Shutdown alone, this gives up on a peer that stops reading
		err = ch.Shutdown(ctx)
	} else if _, ok := errors.AsType[localError](err); ok && local.IsSocket() {
		ch.AbortAfterDelivery()
		select {
		case <-ch.Done():
		case <-ctx.Done():
		}
	}
	if err != nil {
		ch.Abort()
	}
	if errors.Is(err, channel.ErrAborted) && !errors.Is(err, channel.ErrRestarted) && !s.heard.Load() {
		return errAbortedAtOnce
	}
	return err
}

type splicer struct {
	channel *channel.Channel
	remote  net.Conn // the channel as a stream
	local   localStream
	timeout time.Duration
	heard   atomic.Bool  // the peer has sent data, or closed its side
	writes  atomic.Int64 // writes counts the writes to local so far.
}

// The bounds of the pause between checks whether a half-closed connection has been closed altogether.
const (
	firstClosedCheck = 20 * time.Millisecond
	maxClosedCheck   = 5 * time.Second
)

// copy returns when there is nothing more to copy, or after a failure.
func (s *splicer) copy(ctx context.Context) error {
	sent, received := make(chan error, 1), make(chan error, 1)
	go func() {
		err := s.send()
		sent <- err
		if _, local := errors.AsType[localError](err); err != nil && !local {
			_, _ = io.Copy(io.Discard, s.local) // it may not read the rest until it has finished writing
		}
	}()
	go func() {
		err := s.receive()
		received <- err
		if errors.Is(err, errLocalClosed) {
			_, _ = io.Copy(io.Discard, s.remote) // likewise
		}
	}()

	var (
		unsent         error // reported once the peer's last data has been passed on
		check, stalled <-chan time.Time
		writes         int64
	)
	ended, pause := s.channel.Done(), firstClosedCheck
	for sent != nil || received != nil {
		select {
		case unsent = <-sent:
			if _, local := errors.AsType[localError](unsent); local {
				return unsent
			}
			if sent = nil; unsent == nil {
				check = time.After(pause)
			}
		case <-check:
			if s.local.IsClosed() {
				return nil // the peer need not close its side, since nobody would notice
			}
			pause = min(2*pause, maxClosedCheck)
			check = time.After(pause)
		case err := <-received:
			if err != nil && !errors.Is(err, errLocalClosed) {
				return err
			}
			received, stalled, ended = nil, nil, s.channel.Done()
		case <-ended:
			ended = nil
			switch err := s.channel.Err(); {
			case received != nil:
				if !errors.Is(err, channel.ErrPeerClosed) {
					writes, stalled = s.writes.Load(), time.After(s.timeout)
				}
			case !errors.Is(err, channel.ErrPeerClosed):
				return err
			case s.local.IsSocket():
				return unsent // once the socket is closed, its kernel refuses further data
			}
			// As in TCP, it is a failure that the peer has closed only if there is more to send.
		case <-stalled:
			if s.writes.Load() == writes {
				return s.channel.Err()
			}
			writes, stalled = s.writes.Load(), time.After(s.timeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return unsent
}

const spliceBuffer = 64 << 10

func (s *splicer) send() error {
	buf := make([]byte, spliceBuffer)
	for {
		n, err := s.local.Read(buf)
		if n > 0 {
			if _, err := s.remote.Write(buf[:n]); err != nil {
				return err
			}
		}
		if err == io.EOF {
			_ = s.channel.CloseWrite() // Shutdown reports whether anything is lost
			return nil
		}
		if err != nil {
			return localError{err}
		}
	}
}

func (s *splicer) receive() error {
	buf := make([]byte, spliceBuffer)
	for {
		n, err := s.remote.Read(buf)
		if err != nil && err != io.EOF {
			return err
		}
		s.heard.Store(true)
		if err == io.EOF {
			if err := s.local.CloseWrite(); err != nil {
				return localError{err}
			}
			return nil
		}
		if _, err := s.local.Write(buf[:n]); err != nil {
			return localError{err}
		}
		s.writes.Add(1)
	}
}
