package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A Client keeps one identity logged in at a relay, reconnecting as needed. Its methods are
// safe for concurrent use.
type Client struct {
	cfg   Config
	in    *inbound
	out   *outbox
	ask   *calls
	stand *standing
	files *transfer.Manager
	pacer *pacer
	skew  skew

	keys    *e2ee.Keyring
	sealer  *e2ee.Sealer
	groups  *groups
	notices *notices

	tried  chan struct{} // closed when the first attempt to log in has succeeded or failed
	online chan struct{} // closed at the first login
	done   chan struct{} // closed when all goroutines have ended

	count counters

	life context.Context // until the end
	kill context.CancelFunc

	mu   sync.Mutex
	err  error // why it ended
	last error // why there is no connection

	// Owned by run, and what it calls.
	connector *connector
	forged    bool // a forged receipt has been logged
	askLimit  bool // a relay has closed a connection with CodeTooLarge
	connected sync.Once
	attempted sync.Once
}

// New returns a Client after its first login, or immediately with Config.StartOffline. It
// retries until ctx is done or a permanent error occurs (see [Client.Err]), so the relay need
// not be up yet. If ctx is done first, the error wraps both ctx.Err() and the error of the
// last attempt. A malformed address fails at once. A rejection such as HTTP 401 or 404 may be
// temporary, so it is retried, but logged as a warning at once (see also Trace.Disconnected).
//
// ctx has no effect after New has returned. Call Close to end the Client.
func New(ctx context.Context, config *Config) (*Client, error) {
	if err := config.check(); err != nil {
		return nil, err
	}
	c := newClient(config.withDefaults())
	if err := cmp.Or(c.openStore(ctx), c.openKeys(ctx)); err != nil {
		c.end(err)
		return nil, err
	}
	go c.run()
	if config.StartOffline {
		return c, nil
	}
	select {
	case <-c.online:
		return c, nil
	case <-c.life.Done():
		<-c.done
		return nil, c.Err()
	case <-ctx.Done():
		_ = c.Close()
		return nil, c.noLogin(ctx.Err())
	}
}

func newClient(cfg Config) *Client {
	c := &Client{
		cfg:    cfg,
		in:     newInbound(cfg.Remembered),
		online: make(chan struct{}),
		done:   make(chan struct{}),
		tried:  make(chan struct{}),
		pacer:  newPacer(&cfg),
	}
	c.out = newOutbox(load{cfg.PendingMessages, cfg.PendingBytes}, load{cfg.KeptMessages, cfg.KeptBytes}, cfg.Trace)
	c.connector = &connector{cfg: &c.cfg, relays: newRelayList(&c.cfg)}
	c.ask = newCalls()
	c.stand = newStanding(c.ask)
	c.stand.visible.Store(cfg.Visible)
	c.notices = newNotices(c)
	c.life, c.kill = context.WithCancel(context.Background())
	c.files = transfer.New(c.life, fileLink{c}, cfg.Files.toTransfer(), cfg.Logger)
	return c
}

func (c *Client) noLogin(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		return fmt.Errorf("client: could not log in: %w", err)
	}
	return fmt.Errorf("client: could not log in: %w: %w", err, c.last)
}

// Messages returns an iterator over incoming letters, in order. A later call continues with
// the next letter. If several loops run at once, each letter goes to one of them.
//
// A letter is consumed, and acknowledged to the relay, when the loop body finishes with it.
// That includes break and return, but not a panic. Use [Client.Handle] if processing can fail.
// The package comment describes what happens to unconsumed letters.
//
// The final pair has a nil letter and either ctx.Err() or the error of [Client.Err].
func (c *Client) Messages(ctx context.Context) iter.Seq2[*Letter, error] {
	return func(yield func(*Letter, error) bool) {
		for more := true; more; {
			err := c.hand(ctx, nil, func(l *Letter) error {
				more = yield(l, nil)
				return nil
			})
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// Handle calls f for each incoming letter, one at a time unless [Concurrently] is given. It
// runs until f returns an error, ctx is done or the Client ends, and returns the corresponding
// error. f may call any method of the Client, and may wait in Send for a receipt.
//
// If f returns nil, the letter is consumed and acknowledged to the relay. If f fails or
// panics, the letter is the next one that Handle or Messages delivers, on this Client or the
// next with this identity. The exceptions are [ErrLater] and [ErrDiscarded], after which Handle
// continues with the following letter.
func (c *Client) Handle(ctx context.Context, f func(context.Context, *Letter) error, options ...HandleOption) error {
	o := handleOptions{atOnce: 1}
	for _, set := range options {
		set(&o)
	}
	if o.atOnce <= 1 {
		return c.handle(ctx, nil, func(l *Letter) error { return f(ctx, l) })
	}
	together := &crew{busy: make(map[crypto.PublicKey]bool)}
	taking, stop := context.WithCancel(ctx)
	defer stop()
	ends := make(chan error, 2*o.atOnce)
	var handling sync.WaitGroup
	for range o.atOnce {
		handling.Go(func() {
			ends <- c.handle(taking, together, func(l *Letter) error {
				err := f(ctx, l)
				if err != nil && !errors.Is(err, ErrLater) && !errors.Is(err, ErrDiscarded) {
					ends <- err
					stop() // before the letter is there again
				}
				return err
			})
		})
	}
	handling.Wait()
	return <-ends
}

// A HandleOption changes how letters are handled.
type HandleOption func(*handleOptions)

type handleOptions struct{ atOnce int }

// Concurrently makes Handle call its function for up to n letters at once. Letters from the
// same sender are still handled one at a time, in order. After an error, Handle starts no more
// calls, and returns the error when the running ones have finished. A panic in the function
// terminates the program.
func Concurrently(n int) HandleOption { return func(o *handleOptions) { o.atOnce = n } }

// handle gives f letters until it fails.
func (c *Client) handle(ctx context.Context, together *crew, f func(*Letter) error) error {
	for {
		if err := c.hand(ctx, together, f); err != nil {
			return err
		}
	}
}

// hand calls f with the next letter, and acknowledges, skips or requeues it depending on the
// result.
func (c *Client) hand(ctx context.Context, together *crew, f func(*Letter) error) error {
	a, err := c.in.take(ctx, together)
	if err != nil {
		return err
	}
	then := c.in.putBack
	defer func() {
		then(a)
		c.in.release(together, a)
	}()
	switch err := f(a.letter); {
	case err == nil:
		then = c.in.settle
	case errors.Is(err, ErrLater):
		then = func(a *arrival) { c.in.leave(a).Skip(&a.frame) }
	case errors.Is(err, ErrDiscarded):
		if a.letter.Protection == ProtectionSealed {
			c.awaitSent(c.notices.discarded(senderOf(&a.frame), a.frame.ID))
		}
		then = func(a *arrival) { ackUnread(c.in.leave(a), &a.frame) }
	default:
		return err
	}
	return nil
}

// Close ends the Client and unblocks all calls that wait for a receipt or a letter. Messages
// without a receipt fail with ErrClosed; if there is a Store, they remain in it (see
// [Client.Send]). Close waits up to a second to flush frames and acknowledgements that were
// already passed to the connection.
//
// Unconsumed letters stay at the relay. A letter that is being handled is delivered again even
// if its handler succeeds after Close, unless it is recorded in the Store before the next
// Client starts.
//
// Close may be called more than once. It returns nil after the Client's goroutines have
// exited.
func (c *Client) Close() error {
	c.end(ErrClosed)
	<-c.done
	return nil
}

// Err returns nil while the Client runs, and afterwards the reason why it ended. That is
// ErrClosed after Close, and wraps transport.ErrInvalidAddress if Dial can never succeed.
// If the Client rejected the relay, it is or wraps a *handshake.Error,
// a *handshake.KeyMismatchError or an error of Config.Trust. If the relay rejected the Client,
// it is a *brepconn.RelayError whose Final method returns true, for example with
// frame.CodeReplaced after a newer login with the same key.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// end ends the Client. Only the first call counts.
func (c *Client) end(err error) {
	c.mu.Lock()
	first := c.err == nil
	if first {
		c.err = err
	}
	c.mu.Unlock()
	if first {
		c.out.close(err)
		c.stand.close(err)
		c.ask.close(err)
		c.kill()
	}
}

// Stats holds counters of incoming traffic since New.
type Stats struct {
	Letters uint64 // letters queued for the application
	Repeats uint64 // duplicate letters that were dropped; not included in Letters
	Dropped uint64 // messages and publications that were reported to Trace.Dropped

	Publications uint64 // publications queued for subscriptions and rooms, excluding gaps
	Missed       uint64 // those of Publications that were discarded from a full buffer
}

type counters struct{ letters, repeats, dropped, publications, missed atomic.Uint64 }

// Stats returns the counters.
func (c *Client) Stats() Stats {
	return Stats{
		Letters: c.count.letters.Load(),
		Repeats: c.count.repeats.Load(),
		Dropped: c.count.dropped.Load(),

		Publications: c.count.publications.Load(),
		Missed:       c.count.missed.Load(),
	}
}
