package client

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
	"github.com/sotto-relay/sotto/transport"
)

// A Client keeps one identity logged in at a relay, reconnecting as needed. Its methods are
// safe for concurrent use.
type Client struct {
	sharedParts
	letterOpener

	cfg    Config
	mode   mode.Mode
	logger *slog.Logger // Unlike cfg.Logger, logger does not filter out the reason why the Client has ended.
	life   *lifetime
	done   chan struct{} // done is closed when all goroutines have ended.
	count  *counters

	work            drain.Work
	flushedFailures atomic.Uint64 // flushedFailures counts the failures of work.Queue that Flush has reported.

	out         *outbox.Outbox
	seen        *store.Seen
	requests    *request.Table
	subs        *subscription.Set
	channels    *endpoint.Table
	connections *exchange.Table
	records     *records.Table
	files       *transfer.Manager
	saved       *savedFiles
	turns       fileTurns

	keeper    *connection.Keeper
	keys      *e2ee.Keyring
	cards     *cards.Publisher
	directory *cards.Directory
	former    *cards.Former
	receipts  *receiptHandler
	sender    *sender
	publisher *publisher
	receiver  *receiver
	consumer  *consumer
	groups    *groupParts

	// warnOfMemory logs, at most once, that the relay is not durable.
	warnOfMemory func()
}

// These let packages such as channel and push reach into a Client. The aliases keep the embedded fields
// unexported.
type (
	sharedParts  = extension.Holder
	letterOpener = extension.Opener[Letter]
)

// New returns a Client after its first login, or immediately with Config.StartOffline. It
// retries until ctx is done or a permanent error occurs (see [Client.Err]), so the relay need
// not be up yet; it logs a warning after 10 s. If ctx is done first, the error wraps both ctx.Err()
// and the error of the last attempt. A malformed address fails at once. A rejection such as HTTP 401 or 404 may be
// temporary, so it is retried, but logged as a warning at once (see also Trace.Disconnected).
//
// After the login, New waits up to 5 s for the relay to accept or refuse the Client's card, so
// that messages sent to it from then on are post-quantum. Without a Store, a Client that is not secondary
// also waits within that time for the hosted groups of its identity. If the identity has just become shared, New
// waits up to 2 minutes until the other devices can get the keys in the Store. After that the Client keeps trying in the
// background, and [Client.PublishCard] reports the result.
//
// The end of ctx has no effect after New has returned, but Config.Dial and Config.Credential get its values.
// Call Shutdown or Close to end the Client.
func New(ctx context.Context, config *Config) (*Client, error) {
	if err := config.check(); err != nil {
		return nil, err
	}
	c, err := newClient(ctx, config.withDefaults())
	if err != nil {
		return nil, err
	}
	go c.run()
	if config.StartOffline {
		return c, nil
	}
	select {
	case <-c.keeper.Online:
		c.awaitReady(ctx)
		c.awaitSharing(ctx)
		return c, nil
	case <-c.life.Done():
		<-c.done
		return nil, c.Err()
	case <-ctx.Done():
		c.closeNow()
		return nil, c.keeper.LoginError(ctx.Err())
	}
}

// awaitReady waits briefly for what follows the first login.
func (c *Client) awaitReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cards.Patience)
	defer cancel()
	_, _ = c.connections.Await(ctx) // This waits for the relay's capabilities.
	c.cards.AwaitFirst(ctx, c.life)
	if c.cfg.Store == nil && !c.mode.IsSecondary() {
		c.groups.driver.CatchUp(ctx)
	}
}

// sharingPatience is long, because the relay's answers come behind the waiting letters, and this may be the device's last login.
const sharingPatience = 2 * time.Minute

// awaitSharing waits until the identity's other devices can get the keys in the Store. A failure does not fail New: this
// device can open the waiting letters itself, and reading them may be what makes room at the relay.
func (c *Client) awaitSharing(ctx context.Context) {
	if c.mode.IsSecondary() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sharingPatience)
	defer cancel()
	share := func(ctx context.Context) error {
		return c.cfg.retryPolicy().Do(ctx, new(retry.Outage), nil, func() error { return c.former.Share(ctx) })
	}
	if err := c.whileRunning(ctx, share); err != nil {
		c.cfg.Logger.Warn("client: other devices may be unable to open waiting letters until PublishCard has succeeded",
			"err", err)
	}
}

// newClient builds a Client from its parts and restores its state. It does not connect.
func newClient(ctx context.Context, config Config) (_ *Client, err error) {
	c := &Client{cfg: config, mode: config.mode(), life: newLifetime(ctx), done: make(chan struct{})}
	c.requests = request.NewTable()
	cfg := &c.cfg
	c.logger = cfg.Logger
	cfg.Logger = slog.New(endFilter{cfg.Logger.Handler(), c.life})
	c.count = &counters{trace: cfg.Trace}
	c.channels = endpoint.NewTable(c.requests, cfg.Identity, cfg.Logger)
	c.connections = exchange.NewTable()
	parts := &extension.Parts{
		Identity: cfg.Identity, Endpoints: c.channels, Connections: c.connections, Logger: cfg.Logger, Drop: c.count.drop,
	}
	parts.Mode = c.mode
	parts.Work = &c.work
	parts.Retry = cfg.retryPolicy()
	parts.RetryQueued = cfg.queuedRetryPolicy()
	c.requests.Retry = cfg.retryPolicy()
	life, requests := c.life, c.requests
	parts.IsOffline = func() bool { return life.Err() == nil && !requests.Online() }
	c.sharedParts = extension.Hold(parts)
	c.out = newOutbox(cfg, &c.work.Queue, c.channels.InUse, c.requests.Online)
	c.subs = subscription.NewSet(c.requests, cfg.Visible)
	c.warnOfMemory = sync.OnceFunc(func() {
		cfg.Logger.Warn("client: Config.Durable is set, but the relay's inbox is in memory, so letters stay in the Store " +
			"until they are read; start the relay without --memory, or give it a durable store")
	})
	defer func() {
		if err != nil {
			c.end(err)
		}
	}()

	c.seen = store.NewSeen(cfg.Remembered)
	s := newStore(cfg)
	if cfg.Store != nil {
		if err := c.out.Restore(ctx, s); err != nil {
			return nil, err
		}
		if parts.Appends, err = s.OpenAppends(ctx, !cfg.ForgetEntries); err != nil {
			return nil, err
		}
		if c.seen, err = s.OpenSeen(ctx, cfg.Remembered); err != nil {
			return nil, err
		}
	}
	if cfg.Store != nil || c.mode.StandsBy() {
		parts.Device, err = s.OpenDevice(ctx)
		if err != nil {
			return nil, err
		}
	}
	if c.keeper, err = newKeeper(ctx, c, s); err != nil {
		return nil, err
	}
	c.directory = cards.NewDirectory(c.requests, c.keeper.Traffic, c.out.BytesInFlight)
	keys, sealer, err := openKeys(ctx, cfg, c.mode, s, c.directory)
	if err != nil {
		return nil, err
	}
	c.keys = keys

	c.records, err = openRecords(ctx, c, s)
	if err != nil {
		return nil, err
	}
	cardsCfg := &cards.Config{
		Identity: cfg.Identity, Mode: c.mode, Keys: keys, Directory: c.directory, Records: c.records, Requests: c.requests,
		Skew: c.keeper.Skew, Now: cfg.Now, Logger: cfg.Logger, IsTemporary: isTemporary, Backoff: groupdriver.Backoff,
	}
	c.former = cards.NewFormer(cardsCfg)
	c.cards = cards.NewPublisher(cardsCfg, c.former)
	c.receipts = &receiptHandler{cfg: cfg, out: c.out, subs: c.subs, keys: sealer.LetterKeys}
	c.sender = &sender{
		cfg: cfg, mode: c.mode, life: c.life, out: c.out, sealer: sealer, skew: c.keeper.Skew,
		directory: c.directory, requests: c.requests, attempted: c.keeper.Attempted,
	}
	parts.Ask = c.sender.ask
	parts.IsFailure = endsHandle
	c.publisher = &publisher{identity: cfg.Identity, out: c.out, sends: &c.work.Sends}
	if c.groups, err = openGroups(ctx, c, s); err != nil {
		return nil, err
	}
	parts.Rosters, parts.Request = c.groups.driver.Logs(), c.requests.Do
	c.letterOpener = extension.NewOpener(func(f *frame.Brep) *Letter { return openPushed(cfg, keys, f) })
	driver := c.groups.driver
	in := inbound.New(inbound.Config{
		Seen: c.seen, Handlers: &c.work.Handlers, Now: cfg.Now, Logger: cfg.Logger, IsWorker: c.mode.IsWorker(),
		ExpectsOthers: func() bool { return cfg.Files.accepts() || driver.ExpectsKeys() },
	})
	c.saved = newSavedFiles(cfg.Logger)
	c.files = transfer.New(c.life, fileCourier{c.sender}, cfg.Files.toTransfer(c.saved), cfg.Logger)
	notices := &noticeWorker{
		cfg: cfg, life: c.life, in: in, count: c.count, out: c.out, sender: c.sender, keys: keys, cards: c.cards,
		files: c.files, connections: c.connections, work: make(chan struct{}, 1),
	}
	c.consumer = &consumer{in: in, count: c.count, notices: notices, logger: cfg.Logger, maxAttempts: defaultMaxAttempts}
	if c.mode.IsWorker() {
		c.consumer.worker = &poolWorker{in: in}
	}
	c.receiver = &receiver{
		cfg: cfg, mode: c.mode, keys: keys, contacts: sealer.Contacts, in: in, count: c.count,
		groups: c.groups, files: c.files, notices: notices, worker: c.consumer.worker, former: cards.FormerWait{Former: c.former},
	}
	if cfg.Store != nil {
		if err := c.files.Restore(ctx, s); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// run runs the Client's goroutines until it ends.
func (c *Client) run() {
	var background sync.WaitGroup
	background.Go(func() { c.keys.Run(c.life) })
	background.Go(func() { c.sender.sealer.Contacts.Prune(c.life) })
	background.Go(c.files.Run)
	background.Go(c.records.Run)
	background.Go(c.receiver.notices.run)
	background.Go(c.groups.run)
	defer func() {
		c.life.cancel()              // The lifetime has already been cancelled, unless run panics.
		c.receiver.in.Close(c.Err()) // By now, the queue has every letter that was read.
		c.sender.sealer.LetterKeys.Close()
		background.Wait()
		c.seen.Flush()
		c.out.CloseJournal()
		extension.PartsOf(c).Appends.Close()
		close(c.done)
	}()
	c.end(c.keeper.Run(c.life, c.serve))
}

// Key returns the public key of the Client's identity, to which others send.
func (c *Client) Key() crypto.PublicKey { return c.cfg.Identity.Public() }

// Err returns nil while the Client runs, and afterwards the reason why it ended. That is
// ErrClosed after Close, and wraps transport.ErrInvalidAddress if Dial can never succeed.
// If the Client rejected the relay, it is or wraps a *handshake.Error,
// a *handshake.KeyMismatchError or an error of Config.Trust. If the relay rejected the Client,
// it is a *brepconn.RelayError whose Final method returns true, for example with
// frame.CodeReplaced after a newer login with the same key. A Client also ends if its relay has
// another protocol number, with a *handshake.Error that says which of the two to upgrade.
func (c *Client) Err() error { return c.life.Reason() }

// Done returns a channel that is closed when the Client has ended. Err then has the reason.
func (c *Client) Done() <-chan struct{} { return c.life.Done() }

// end ends the Client. Only the first call has an effect, and only that call returns true.
func (c *Client) end(err error) bool {
	if !c.life.setReason(err) {
		return false
	}
	c.logDropped()
	// If a relay without a durable inbox refuses the Client, it has often restarted and lost its letters, so their
	// receipts are revoked.
	c.out.Close(err, err != ErrClosed)
	c.subs.Close(err)
	c.channels.Close(err)
	c.connections.Close(err)
	c.requests.Close(err)
	c.life.cancel()
	return true
}

// A lifetime is a context that lasts as long as a Client. Its reason is set before the queues are
// closed, and it is cancelled afterwards, so that what wakes up then can queue nothing more.
type lifetime struct {
	context.Context
	cancel context.CancelFunc
	ended  atomic.Pointer[error]
}

// newLifetime returns a lifetime with the values of parent, except for those that belong to another Client.
func newLifetime(parent context.Context) *lifetime {
	values := transport.WithToken(context.WithoutCancel(parent), "")
	values = withHandlers(values, new(atomic.Int32))
	ctx, cancel := context.WithCancel(values)
	return &lifetime{Context: ctx, cancel: cancel}
}

// setReason reports whether err is the first reason.
func (l *lifetime) setReason(err error) bool { return l.ended.CompareAndSwap(nil, &err) }

// Reason returns why the Client has ended, or nil.
func (l *lifetime) Reason() error {
	if err := l.ended.Load(); err != nil {
		return *err
	}
	return nil
}

// Stats holds counters of incoming traffic since New.
type Stats struct {
	Letters uint64 // Letters counts the letters that were queued for the application.
	Repeats uint64 // Repeats counts the duplicates that were dropped. Letters does not include them.
	Dropped uint64 // Dropped counts the messages and publications that were reported to Trace.Dropped.

	// Unreadable is the number of letters that wait at the relay because the Client cannot open them (see
	// [ErrUnreadable]). It counts only the letters that the Client has seen since its latest login. Each part of a
	// file counts as a letter, and the count stops at 65,536.
	Unreadable uint64

	Publications uint64 // Publications counts those queued for subscriptions and rooms, without gaps.
	Missed       uint64 // Missed counts the queued publications that were then discarded from a full buffer.
}

type counters struct {
	letters, repeats, dropped atomic.Uint64
	trace                     *Trace
}

// drop counts and reports a message or publication that is discarded.
func (c *counters) drop(from crypto.PublicKey, why error) {
	c.dropped.Add(1)
	c.trace.Dropped(from, why)
}

// Stats returns the counters.
func (c *Client) Stats() Stats {
	publications, missed := c.subs.Stats()
	return Stats{
		Letters: c.count.letters.Load(),
		Repeats: c.count.repeats.Load(),
		Dropped: c.count.dropped.Load(),

		Unreadable: uint64(c.receiver.unreadable.count()),

		Publications: publications,
		Missed:       missed,
	}
}
