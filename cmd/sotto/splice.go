package main

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/sotto-relay/sotto/relay/client/channel"
)

// A localStream is what a channel is joined to on this machine. One goroutine reads from it, and
// another writes.
type localStream interface {
	io.ReadWriter
	CloseWrite() error
}

// errLocalClosed is returned by the Write of a localStream whose other end has closed regularly, so
// that what it sent before can still be read.
var errLocalClosed = errors.New("the connection is closed")

// A localError is a failure of a localStream, as opposed to one of its channel.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

// errAbortedAtOnce is how the dialer sees a target that sotto expose cannot reach. The stream has no
// preamble that could say so, because either end may be a program that uses package channel.
var errAbortedAtOnce = errors.New("the peer aborted the connection before it sent anything")

// splice copies between ch and local until both directions have ended, and passes on the end of each
// separately. It returns nil if the peer has acknowledged everything. Otherwise it aborts ch. It does
// not wait for calls of local that are blocked; the caller closes local to end them.
func splice(ctx context.Context, ch *channel.Channel, local localStream) error {
	s := &splicer{channel: ch, remote: ch.NetConn(), local: local}
	err := s.copy(ctx)
	if err == nil {
		err = ch.Shutdown(ctx)
	}
	if err != nil {
		ch.Abort()
	}
	if errors.Is(err, channel.ErrAborted) && !s.heard.Load() {
		return errAbortedAtOnce
	}
	return err
}

type splicer struct {
	channel *channel.Channel
	remote  net.Conn // the channel as a stream
	local   localStream
	heard   atomic.Bool // the peer has sent data, or closed its side
}

// copy returns when there is nothing more to copy, or at the first failure.
func (s *splicer) copy(ctx context.Context) error {
	sent, received := make(chan error, 1), make(chan error, 1)
	go func() {
		err := s.send()
		sent <- err
		if errors.Is(err, channel.ErrPeerClosed) {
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

	var unsent error          // reported once the peer's last data has been passed on
	var ended <-chan struct{} // watched once no read of the channel would show its failure
	for sent != nil || received != nil {
		select {
		case unsent = <-sent:
			if unsent != nil && !errors.Is(unsent, channel.ErrPeerClosed) {
				return unsent
			}
			sent = nil
		case err := <-received:
			if err != nil && !errors.Is(err, errLocalClosed) {
				return err
			}
			received, ended = nil, s.channel.Done()
		case <-ended:
			// As in TCP, it is a failure that the peer has closed only if there is more to send.
			if err := s.channel.Err(); !errors.Is(err, channel.ErrPeerClosed) {
				return err
			}
			ended = nil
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
	}
}
