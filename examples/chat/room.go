package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

// A room is where two talk.
type room struct {
	in   io.Reader
	out  io.Writer
	self crypto.PublicKey
	sent sync.WaitGroup // lines whose end is not known yet

	guest   bool          // greet the peer after connecting
	joined  chan struct{} // closed when a first message sets peer
	waiting []string      // lines typed before there was a peer; owned by chat

	mu     sync.Mutex
	peer   crypto.PublicKey // zero: nobody yet
	failed error            // why a line was not sent, the last one
}

// greeting tells the host a guest's address, so that the host can speak first.
const greeting = `{"joined":true}`

// maxWaiting limits the lines that wait for a guest.
const maxWaiting = 100

// chat talks until the input has ended and wait has passed, /quit, or ctx ends.
func (r *room) chat(ctx context.Context, id *crypto.Identity, url string, wait time.Duration) error {
	connected, joined := make(chan struct{}, 1), make(chan struct{})
	r.joined = joined
	config, err := dial.Config(url, id, nil)
	if err != nil {
		return err
	}
	config.Logger = slog.New(slog.DiscardHandler)
	config.Trace = &client.Trace{
		Connected: func(handshake.Relay) {
			r.say("* connected to the relay")
			select {
			case connected <- struct{}{}:
			default:
			}
		},
		Disconnected: func(err error, in time.Duration) {
			r.say("* no connection to the relay (%s); trying again in %v", printable(err.Error()), in.Round(time.Millisecond))
		},
		Settled: r.settled,
	}
	c, err := client.New(ctx, config)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	heard := make(chan error, 1)
	go func() { heard <- c.Handle(ctx, r.hear) }()
	if r.guest {
		go greet(ctx, c, r.currentPeer(), connected)
	}
	lines := make(chan string)
	go r.read(ctx, lines) // a read cannot be interrupted: it ends with the program

	var leaving <-chan time.Time
	for {
		select {
		case line, more := <-lines:
			if more && normalize(line) != "/quit" {
				r.speak(ctx, c, line)
				continue
			}
			if more {
				wait = 0
			}
			lines = nil
			r.awaitReceipts(ctx)
			leaving = time.After(wait)
		case <-joined:
			joined = nil
			r.flush(ctx, c)
			if lines == nil {
				r.awaitReceipts(ctx)
			}
		case <-leaving:
			leave()
		case err := <-heard:
			ended := ctx.Err() == nil
			_ = c.Close() // fails what has no receipt
			if ended {
				return err
			}
			if len(r.waiting) > 0 {
				r.fail(errors.New("nobody joined; wait for a guest, or give an address with -to"))
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.failed
		}
	}
}

// read sends the lines of the input, and closes lines at its end.
func (r *room) read(ctx context.Context, lines chan<- string) {
	defer close(lines)
	in := bufio.NewReaderSize(r.in, 1<<20)
	isSkipping := false
	for {
		line, isPartial, err := in.ReadLine()
		switch {
		case err == io.EOF:
			return
		case err != nil:
			r.fail(err)
			return
		case isSkipping:
			isSkipping = isPartial
			continue
		case isPartial:
			r.fail(errors.New("a line must be shorter than 1 MiB"))
			isSkipping = true
			continue
		}
		select {
		case lines <- string(line):
		case <-ctx.Done():
			return
		}
	}
}

// speak sends a line, or does what it says.
func (r *room) speak(ctx context.Context, c *client.Client, line string) {
	peer := r.currentPeer()
	switch {
	case strings.TrimSpace(line) == "":
	case normalize(line) == "/who":
		r.introduce("you are", r.self)
		if peer != (crypto.PublicKey{}) {
			r.introduce("your messages go to", peer)
		}
	case strings.HasPrefix(line, "/"):
		r.say("* unknown command; the commands are /who and /quit")
	case peer != crypto.PublicKey{}:
		r.waiting = append(r.waiting, line)
		r.flush(ctx, c)
	case len(r.waiting) == maxWaiting:
		r.fail(errors.New("too many lines are waiting; type it again when a guest has joined"))
	default:
		r.waiting = append(r.waiting, line)
		r.say("  will be sent when a guest joins")
	}
}

// flush sends the waiting lines to the peer.
func (r *room) flush(ctx context.Context, c *client.Client) {
	peer := r.currentPeer()
	for _, line := range r.waiting {
		r.sent.Add(1)
		if _, err := c.Send(ctx, peer, client.Text(line), client.NoWait()); err != nil {
			r.settled(peer, client.Receipt{}, err)
		}
	}
	r.waiting = nil
}

func (r *room) currentPeer() crypto.PublicKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.peer
}

// greet sends the greeting after every login, since the host may have restarted.
func greet(ctx context.Context, c *client.Client, host crypto.PublicKey, connected <-chan struct{}) {
	for {
		select {
		case <-connected:
			// If this fails, the guest's first line introduces it.
			_, _ = c.Send(ctx, host, client.JSON(json.RawMessage(greeting)))
		case <-ctx.Done():
			return
		}
	}
}

// settled says what has become of a line.
func (r *room) settled(_ crypto.PublicKey, receipt client.Receipt, err error) {
	defer r.sent.Done()
	if err != nil {
		r.fail(err)
		return
	}
	r.say("  %v", receipt.Status)
}

// awaitReceipts waits for the end of all lines, though not for ever.
func (r *room) awaitReceipts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	go func() {
		r.sent.Wait() // at the latest, the client is closed
		cancel()
	}()
	<-ctx.Done()
}

// hear shows a letter. Whoever writes first is whom we write to.
func (r *room) hear(_ context.Context, l *client.Letter) error {
	r.mu.Lock()
	before := r.peer
	if before == (crypto.PublicKey{}) {
		r.peer = l.From
	}
	r.mu.Unlock()
	switch before {
	case l.From:
	case crypto.PublicKey{}:
		r.introduce("a guest has joined; your messages go to", l.From)
		close(r.joined)
	default:
		r.introduce("from somebody else:", l.From)
	}
	if l.Type == crypto.JSON && l.Text() == greeting {
		return nil
	}
	if l.Type != crypto.Text || l.Protection != client.ProtectionSealed {
		r.say("* ignored a message that is not sealed text")
		return nil
	}
	r.say("%.8v: %s", l.From, printable(l.Text()))
	return nil
}

func (r *room) introduce(what string, key crypto.PublicKey) {
	r.say("* %s %v\n  fingerprint: %s", what, key, key.Fingerprint())
}

func (r *room) fail(err error) {
	r.say("  not sent: %s", printable(err.Error()))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = fmt.Errorf("not everything was sent: %w", err)
}

// say writes a line. It may be called by any goroutine.
func (r *room) say(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, format+"\n", args...)
}
