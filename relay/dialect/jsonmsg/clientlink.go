package jsonmsg

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/connwrite"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/transport"
)

// run connects and reconnects until the Client ends.
func (c *Client) run() {
	defer func() {
		c.in.close(c.Err())
		close(c.done)
	}()
	var wasRejected bool
	loop := retry.Loop{Backoff: retry.Backoff{Min: c.o.BackoffMin, Max: c.o.BackoffMax}}
	err := loop.Run(c.life, func() retry.Result {
		began := time.Now()
		registered, err := c.connect()
		established := chans.Poll(c.online)
		rejected := errors.Is(err, transport.ErrRejected) || errors.Is(err, transport.ErrInvalidAddress)
		if c.life.Err() != nil || !c.o.Reconnect || isFinal(err) || rejected && !established {
			return retry.Stop(err)
		}
		if registered || rejected && !wasRejected {
			c.in.add(&Disconnected{err})
		}
		wasRejected = rejected
		c.mu.Lock()
		c.last = err
		c.mu.Unlock()
		if !registered {
			return retry.Result{Err: err}
		}
		return retry.Result{Err: err, Connected: began}
	})
	if c.life.Err() == nil {
		c.end(err)
	}
}

// connect dials, registers, and uses the connection until it ends.
func (c *Client) connect() (registered bool, err error) {
	ctx, cancel := context.WithTimeout(c.life, c.o.RegisterTimeout)
	defer cancel()
	token := c.o.Token
	if c.o.TokenSource != nil {
		if token, err = c.o.TokenSource.Token(ctx); err != nil {
			return false, fmt.Errorf("json: cannot get a token: %w", err)
		}
	}
	conn, err := c.dial(ctx)
	if err != nil {
		return false, err
	}
	l := newClientLink(c, conn)
	l.token = token
	return l.run(ctx)
}

// A clientLink is one connection.
type clientLink struct {
	c         *Client
	conn      transport.Conn
	datagrams bool
	token     string          // the access token to register with
	ctx       context.Context // until the connection ends
	end       context.CancelCauseFunc
	inTime    func() bool // ends the time limit of registering
	running   sync.WaitGroup

	// Owned by the goroutine that reads.
	in         incoming
	accepted   bool        // the relay has taken the registration
	registered bool        // and has said so
	proven     bool        // it wanted a proof
	last       *RelayError // what the latest message said, if it was an error about none in particular

	writing sync.Mutex            // whoever writes
	broken  atomic.Pointer[error] // what writing failed with

	session clientSession // of datagrams
}

func newClientLink(c *Client, conn transport.Conn) *clientLink {
	l := &clientLink{c: c, conn: conn, datagrams: strings.HasPrefix(conn.RemoteAddr().Network(), "udp")}
	l.ctx, l.end = context.WithCancelCause(c.life)
	// What comes in may be a little longer than what may go out.
	conn.SetReadLimit(2 * max(c.o.MessageBytes, wholeBytes))
	return l
}

// Default limits of messages (spec json.md).
const (
	wholeBytes    = 65_536
	datagramBytes = 16_384
)

// most returns how long a message may be.
func (l *clientLink) most() int {
	switch {
	case l.c.o.MessageBytes > 0:
		return l.c.o.MessageBytes
	case l.datagrams:
		return datagramBytes
	}
	return wholeBytes
}

// run registers and reads until the connection ends, and returns why. ctx bounds the
// registration.
func (l *clientLink) run(ctx context.Context) (registered bool, err error) {
	late, expire := context.WithCancel(context.Background())
	defer expire()
	l.inTime = context.AfterFunc(late, func() { l.end(fmt.Errorf("json: registering: %w", ctx.Err())) })
	l.running.Go(func() {
		if l.awaitTimeout(ctx) {
			expire()
		}
	})
	l.running.Go(func() {
		<-l.ctx.Done()
		_ = l.conn.Close(transport.CloseNormal, "")
	})
	err = l.register()
	for err == nil {
		l.c.in.awaitRoom(l.ctx)
		err = l.read()
	}
	err = l.why(err)
	l.inTime()
	l.end(err)
	l.running.Wait()
	return l.registered, err
}

// awaitTimeout waits until ctx has ended and the time earned by received bytes has passed: the
// first sign of a registration may be a large stored message. It returns false if the
// connection ends first.
func (l *clientLink) awaitTimeout(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-l.ctx.Done():
		return false
	}
	for start := time.Now(); ; {
		read, _ := deadline.Progress(l.conn)
		left := deadline.TransferTime(min(read, int64(l.most()))) - time.Since(start)
		if left < time.Second {
			return true
		}
		if !retry.Sleep(l.ctx, left) {
			return false
		}
	}
}

// why returns why the connection has ended, when reading failed with err.
func (l *clientLink) why(err error) error {
	switch cause := context.Cause(l.ctx); {
	case cause != nil:
		return cause
	case errors.Is(err, ErrTakenOver):
		return err
	case l.last != nil:
		return fmt.Errorf("%w (%w)", l.last, err)
	}
	if broken := l.broken.Load(); broken != nil {
		return *broken
	}
	return err
}

// broke notes that nothing can be written any more. The relay may have said why:
// there is some time to read that.
func (l *clientLink) broke(err error) {
	l.broken.CompareAndSwap(nil, &err)
	_ = l.conn.SetReadDeadline(time.Now().Add(lastWordsTime))
}

// register asks for the address.
func (l *clientLink) register() error {
	msg := l.c.registration(l.token)
	if l.datagrams {
		l.session.begin(msg)
		l.running.Go(l.keep)
	}
	return l.write(msg)
}

func (c *Client) registration(token string) []byte {
	var fields []string
	if c.o.Address != "" {
		fields = append(fields, "addr", c.o.Address)
	}
	if c.o.Key != nil {
		fields = append(fields, "pubkey", c.Key().String())
	}
	if token != "" {
		fields = append(fields, "auth", token)
	}
	msg := encode("register", fields...)
	if c.o.Prove {
		msg = withTrue(msg, "prove")
	}
	return msg
}

// accept is called when the relay has taken the registration. What waits is written
// from now on.
func (l *clientLink) accept() {
	if l.accepted || !l.inTime() {
		return
	}
	l.accepted = true
	l.c.resume()
	l.running.Go(l.send)
	if !chans.Poll(l.c.online) {
		close(l.c.online)
	}
}

// send writes what waits, at the pace that relays allow.
func (l *clientLink) send() {
	for l.c.rate.Wait(l.ctx) == nil {
		o, err := l.c.out.next(l.ctx)
		if err != nil {
			return
		}
		msg := l.dress(o.msg)
		if len(msg) > l.most() {
			o.ended(transport.ErrTooLarge)
			continue
		}
		if err := l.write(msg); err != nil {
			if closed := l.c.out.first(o); closed != nil { // retry it on the next connection
				o.ended(closed)
			}
			l.broke(err)
			return
		}
		o.ended(nil)
	}
}

// dress returns msg as the medium wants it: a datagram brings address and token.
func (l *clientLink) dress(msg []byte) []byte {
	if !l.datagrams {
		return msg
	}
	return extend(msg, "from_addr", l.c.addr, "token", l.session.newest())
}

// write writes one message.
func (l *clientLink) write(msg []byte) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return connwrite.All(l.conn, transport.Text, [][]byte{msg}, clientWriteTimeout)
}

// say writes a message that nobody waits for.
func (l *clientLink) say(msg []byte) {
	if err := l.write(msg); err != nil {
		l.broke(err)
	}
}

// read takes one message. An error ends the connection.
func (l *clientLink) read() error {
	_, msg, err := l.conn.Read()
	switch {
	case errors.Is(err, transport.ErrTooLarge):
		l.c.in.add(&Unreadable{Err: err})
		return nil
	case err != nil:
		return err
	}
	return l.receive(msg)
}
