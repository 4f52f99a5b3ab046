package client

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/grouplinks"
	"github.com/sotto-relay/sotto/relay/client/internal/grouptopics"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// groupParts are the parts of a Client that deal with groups. All are safe for concurrent use.
type groupParts struct {
	driver *groupdriver.Driver
	table  *groupdriver.Table // table belongs to the driver.
	topics *grouptopics.Topics
	links  grouplinks.Links

	cfg        *groupdriver.Config
	retryBytes atomic.Int64 // retryBytes is the size of the letters that wait to be handled again.
}

// openGroups loads the stored groups. It needs the Client's sender, publisher and cards.
func openGroups(ctx context.Context, c *Client, s *store.Store) (*groupParts, error) {
	stored, err := s.Groups()
	if err != nil {
		return nil, err
	}
	invitations, err := s.Invitations()
	if err != nil {
		return nil, err
	}
	lasting, err := s.LastingCards()
	if err != nil {
		return nil, err
	}
	moves, err := s.Moves()
	if err != nil {
		return nil, err
	}
	app, life := &c.cfg, c.life
	cfg := &groupdriver.Config{
		Life: life, Client: groupSender{c.sender, c.cards, c.keeper.Role},
		Identity: app.Identity, Secondary: c.mode.IsSecondary(), Shared: c.mode.StandsBy() && !c.mode.GroupsOnly,
		Logger: app.Logger, Now: app.Now, Attempted: c.keeper.Attempted, HasStore: app.Store != nil,
		Stored: stored, LastingCards: lasting, Moves: moves, Keys: c.keys, Sealer: c.sender.sealer,
		Connections: c.connections, Requests: c.requests, Subscriptions: c.subs, Records: c.records,
		Drop: c.count.drop, IsTemporary: isTemporary, IsRefused: isRefused,
	}
	appends := extension.PartsOf(c).Appends
	cfg.Barred = func(n groupdriver.Name) {
		// An open log fails its own entries. The entries of other logs must be dropped here, or they would be sent
		// after the client is promoted or invited again.
		if dropped := appends.Drop(n.Address()); dropped > 0 {
			app.Logger.Warn("client: entries that were queued before the restart have failed, because the client may no longer "+
				"write in their group; the relay may have stored some of them earlier", "owner", n.Owner, "group", n.ID, "entries", dropped)
		}
	}
	if app.AcceptGroup != nil {
		cfg.Accepts = func(n groupdriver.Name, inviter crypto.PublicKey) bool {
			return app.AcceptGroup(life, Invitation{Owner: n.Owner, ID: n.ID, From: inviter})
		}
	}
	driver, err := groupdriver.New(cfg)
	if err != nil {
		return nil, err
	}
	linksCfg := &grouplinks.Config{
		Config: cfg, Driver: driver, Invitations: invitations, Window: inbound.WindowLetters,
		Requested: func(r grouplinks.Request, admitted bool) { app.Trace.JoinRequest(JoinRequest(r), admitted) },
	}
	if !c.mode.IsSecondary() && !c.mode.IsWorker() {
		linksCfg.PassInbox = c.passInboxAsPrimary
	}
	links, err := grouplinks.New(ctx, linksCfg)
	if err != nil {
		return nil, err
	}
	topics := grouptopics.New(driver, cfg, groupPublisher{c.publisher})
	parts := &groupParts{driver: driver, table: driver.Table, topics: topics, links: links, cfg: cfg}
	return parts, driver.Load(ctx, links)
}

// run resumes what an earlier Client has left undone, and returns when all work has stopped after the end of
// this one.
func (p *groupParts) run() {
	p.driver.Start()
	p.links.Start()
	p.topics.Run()
	p.driver.Wait()
}

// isAboutGroups reports whether a letter is for groupParts.receive.
func isAboutGroups(l *Letter) bool {
	return l.Type == invite.ContentType || groupdriver.IsAboutGroups(l.ID, crypto.Content{Type: l.Type, Data: l.Data})
}

func (p *groupParts) receive(a *inbound.Arrival) { p.handle(a, 0) }

// handle passes on a letter whose handling has failed so many times.
func (p *groupParts) handle(a *inbound.Arrival, failures int) {
	l := letterOf(a)
	in := &groupdriver.Incoming{
		Content: crypto.Content{Type: l.Type, Data: l.Data},
		From:    l.From, ID: l.ID, Time: l.Time, Waited: a.Waited, Sealed: l.Protection == ProtectionSealed, Kept: a.Kept,
		Acknowledge: a.Acknowledge, Skip: a.Skip, Discard: a.Discard,
		Retry: func() { p.retry(a, failures) }, IsRetry: failures > 0,
	}
	if a.IsJob() {
		in.Skip = func() { p.leave(a) }
		in.Retry = func() {}
	}
	if l.Type == invite.ContentType {
		p.links.Receive(in)
	} else {
		p.links.Observe(in)
		p.driver.Receiver().Receive(in)
	}
}

// leave handles a job that is a letter about a group, in the cases where a client outside a pool would skip the letter.
func (p *groupParts) leave(a *inbound.Arrival) {
	if roster.IsDispensable(a.Frame.ID) {
		a.Discard()
	} else {
		a.Leave(poolwire.Unreadable)
	}
}

// maxGroupRetries is how often a letter about a group is handled again, which takes about an hour.
const maxGroupRetries = 14

// retry handles a skipped letter again after a pause, since the relay would repeat it only after the next login.
func (p *groupParts) retry(a *inbound.Arrival, failures int) {
	if failures >= maxGroupRetries {
		return
	}
	cost := int64(max(a.Size, inbound.WindowBytes/inbound.WindowLetters))
	if p.retryBytes.Add(cost) > inbound.WindowBytes {
		p.retryBytes.Add(-cost)
		return
	}
	p.driver.Tasks.Start(func() {
		defer p.retryBytes.Add(-cost)
		conn, err := p.cfg.Connections.Await(p.cfg.Life)
		if err == nil && retry.Sleep(conn.Context, groupdriver.Backoff.Delay(failures)) {
			p.handle(a, failures+1)
		}
	})
}

// groupSender implements groupdriver.Client.
type groupSender struct {
	sender *sender
	cards  *cards.Publisher
	role   *connection.RoleState
}

func (g groupSender) Send(ctx context.Context, l groupdriver.Outgoing) error {
	o := sendOptions{noWait: true, quiet: l.Quiet, idPrefix: l.IDPrefix, aboutGroup: true, expendable: l.Expendable}
	_, err := g.sender.send(ctx, l.To, Content{Content: l.Content}, o)
	return err
}

func (g groupSender) SendToIdentity(ctx context.Context, l groupdriver.Outgoing) (flush func(), err error) {
	sent, err := g.sender.sendToIdentity(ctx, l.To, newMessageID(l.IDPrefix, l.Quiet), l.Content)
	if err == outbox.ErrDuplicate {
		return func() {}, nil
	}
	return func() {
		if sent != nil {
			g.sender.flush(sent.Settled())
		}
	}, err
}

func (g groupSender) AwaitCard(ctx context.Context) { g.cards.AwaitFirst(ctx, g.sender.life) }

func (g groupSender) PrepareForKey(ctx context.Context) {
	g.AwaitCard(ctx)
	current, _ := g.role.Get()
	if current != connection.Primary || !g.sender.mode.GroupsOnly {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cards.Patience)
	defer cancel()
	err := g.cards.MakeReadable(ctx)
	if err != nil {
		g.sender.cfg.Logger.Debug("client: cannot make sure that a group's key can be opened when it comes", "err", err)
	}
}

func (groupSender) InHandler(ctx context.Context) bool { return inHandler(ctx) }

func (groupSender) WithHandlers(ctx context.Context, waiting *atomic.Int32) context.Context {
	return withHandlers(ctx, waiting)
}

func (groupSender) Refusal(code frame.Code, reason string) error { return &RefusedError{code, reason} }

func (groupSender) Moved(url string, relay crypto.PublicKey) error {
	return &MovedError{URL: url, RelayKey: relay}
}

func (g groupSender) NotTold(member crypto.PublicKey, why error) {
	cfg := g.sender.cfg
	if !errors.Is(why, ErrCardForged) && !errors.Is(why, ErrCardSwapped) {
		cfg.Logger.Debug("client: a member of a hosted group has not been told of a change", "member", member, "err", why)
		return
	}
	cfg.Logger.Warn("client: the relay has presented a false card for a member of a group", "member", member, "err", why)
	cfg.Trace.Card(member, cardError(member, why, g.sender.skew))
}

// groupPublisher implements grouptopics.Publisher.
type groupPublisher struct{ *publisher }

func (p groupPublisher) Retain(ctx context.Context, topic string, data []byte) error {
	_, err := p.enqueue(ctx, topicKey(topic), data, sendOptions{retain: true, noWait: true})
	return err
}

func (p groupPublisher) Clear(ctx context.Context, topic string) (await func() error, err error) {
	m, err := p.enqueue(ctx, topicKey(topic), nil, sendOptions{retain: true})
	return func() error {
		_, err := p.out.Await(ctx, m)
		return err
	}, err
}

func (groupPublisher) IsRefusal(err error) bool { return errors.As(err, new(*RefusedError)) }
