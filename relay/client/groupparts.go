package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// groupParts are the parts of a Client that deal with groups. Each uses only those listed before it, and
// all are safe for concurrent use.
type groupParts struct {
	table    *groupTable
	jobs     *groupJobs
	keeper   *valueKeeper
	cleaner  *nameCleaner
	mail     *groupMailer
	relay    *rosterSync
	editor   *groupEditor
	incoming *groupReceiver
	logs     *logAccess
}

// newGroupParts needs the Client's sender and publisher.
func newGroupParts(c *Client, table *groupTable, keys *e2ee.Keyring) *groupParts {
	identity, secondary := c.cfg.Identity, c.cfg.Secondary
	p := &groupParts{table: table, jobs: &groupJobs{life: c.life, logger: c.cfg.Logger, queue: make(chan func(), maxGroupJobs)}}
	p.keeper = &valueKeeper{life: c.life, table: table, subs: c.subs, publisher: c.publisher, values: make(map[string]*keptValue)}
	p.cleaner = &nameCleaner{life: c.life, table: table, publisher: c.publisher}
	p.mail = &groupMailer{life: c.life, table: table, jobs: p.jobs, sender: c.sender}
	p.relay = &rosterSync{
		life: c.life, identity: identity, secondary: secondary, links: c.links, table: table, jobs: p.jobs, mail: p.mail,
		blocks: &keyBlocks{self: table.self, keys: keys, sender: c.sender},
	}
	p.editor = &groupEditor{identity: identity, links: c.links, table: table, jobs: p.jobs, cleaner: p.cleaner, mail: p.mail, relay: p.relay}
	p.incoming = &groupReceiver{
		life: c.life, secondary: secondary, count: c.count, links: c.links, table: table, jobs: p.jobs, mail: p.mail,
		relay: p.relay, editor: p.editor,
	}
	p.logs = &logAccess{table: table, mail: p.mail, relay: p.relay, editor: p.editor}
	if !secondary {
		p.mail.resume()
		p.jobs.post(func() { p.editor.addRosters(c.life) })
	}
	return p
}

// run does the background work, and returns when all of it has stopped after the end of the Client.
func (p *groupParts) run() {
	var background sync.WaitGroup
	background.Go(p.cleaner.clearOld)
	p.jobs.run()
	background.Wait()
	p.keeper.wait()
}

// maxGroupJobs leaves room beside the signals in a relay's window.
const maxGroupJobs = 4 * windowLetters

var errGroupBusy = errors.New("client: too many changes to groups are waiting")

// groupJobs runs the background work that may wait for the relay, one job at a time.
type groupJobs struct {
	life   context.Context
	logger *slog.Logger
	queue  chan func()
}

// run returns when the Client has ended.
func (j *groupJobs) run() {
	for {
		select {
		case job := <-j.queue:
			job()
		case <-j.life.Done():
			return
		}
	}
}

// post queues a job for run, and reports whether there was room.
func (j *groupJobs) post(job func()) bool {
	select {
	case j.queue <- job:
		return true
	default:
		j.report(errGroupBusy)
		return false
	}
}

// report logs an error of background work.
func (j *groupJobs) report(err error) {
	if err != nil && j.life.Err() == nil && !errors.Is(err, exchange.ErrDisconnected) && !errors.Is(err, ErrRemoved) {
		j.logger.Warn("client: could not bring a group up to date", "err", err)
	}
}
