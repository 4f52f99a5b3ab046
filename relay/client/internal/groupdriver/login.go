package groupdriver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// maxListPages ends a list of groups that a relay would continue for ever.
const maxListPages = 64

// maxListRepeats ends the repeats after about a quarter of an hour, since a policy may refuse a group with a plain error.
const maxListRepeats = 9

// A Login tells the groups of the client's connections, and of the relay's list of its groups.
type Login struct {
	driver *Driver
}

// Login returns the part of d that the client's sessions call.
func (d *Driver) Login() Login { return Login{d} }

// Connecting is called after a login, before anything is read.
func (l Login) Connecting() {
	d := l.driver
	d.update(func() bool {
		d.env, d.conn = groups.Env{Login: d.env.Login + 1, Status: groups.Connecting}, nil
		return true
	})
}

// PublishCard queues the request that stores the client's lasting card. It is called before the session's other card
// is published, whose confirmation thus covers both.
// After a failure that may pass, it is repeated until session ends.
func (l Login) PublishCard(session context.Context, relay crypto.PublicKey) {
	l.publishCard(session, relay, 0)
}

func (l Login) publishCard(session context.Context, relay crypto.PublicKey, failures int) {
	d := l.driver
	_, _ = d.cfg.Requests.Post(logs.PutLastingRequest(d.Rosters.cards.own.Bytes()), func(r *frame.Response, err error) {
		switch {
		case err == nil && (logs.IsLastingNew(r.Payload) || failures > 0): // a failed attempt may have stored it
			d.resealer.askAll(relay)
		case d.cfg.IsTemporary(err):
			d.Tasks.Start(func() {
				if retry.Sleep(session, Backoff.Delay(failures)) {
					l.publishCard(session, relay, failures+1)
				}
			})
		}
	})
}

// Connected is called when the relay has said what it can do. relayTime is in milliseconds, or zero.
func (l Login) Connected(conn *exchange.Conn, relayTime int64) {
	d := l.driver
	lists := conn.Supported && !d.cfg.Secondary
	d.Clock.set(relayTime)
	d.update(func() bool {
		if conn.Context.Err() != nil {
			return false
		}
		d.conn = conn
		d.env = groups.Env{
			Login: d.env.Login, Status: groups.Online, Relay: conn.Relay,
			Logs: conn.Supported, Listing: lists, WhyNoLogs: conn.Unavailable[logs.Feature],
		}
		return true
	})
	if d.cfg.Secondary {
		l.lookForReturns()
	}
	if lists {
		d.Tasks.Start(func() {
			err := l.list(conn)
			if conn.Context.Err() == nil {
				d.Report(err)
			}
			d.listAgainAfter(err)
			d.resealer.start(conn)
			d.update(func() bool {
				d.env.Listing = d.env.Listing && d.conn != conn
				return d.conn == conn
			})
			l.repeatList(conn)
		})
	}
}

// lookForReturns is for a secondary client. It compares the rosters of the groups in which the relay did not list the
// client, since the client may have been added again while it was offline.
func (l Login) lookForReturns() {
	names, _ := l.driver.Table.Names()
	for _, n := range names {
		if l.driver.Table.Get(n).absence != (absence{}) {
			l.driver.feed(n, groups.Late{})
		}
	}
}

// Promoted is called when a standby session gets the primary role. The groups are listed again, because the device that
// had the role may have left invitations unanswered.
func (l Login) Promoted() { chans.Signal(l.driver.promoted) }

// repeatList serves Driver.listAgainSoon and Promoted until the connection ends.
func (l Login) repeatList(conn *exchange.Conn) {
	for repeats := 0; ; repeats++ {
		listed := time.Now()
		select {
		case <-l.driver.promoted:
			repeats = 0
			l.driver.listAgainAfter(l.list(conn))
			continue
		case <-l.driver.listAgain:
		case <-conn.Context.Done():
			return
		}
		if Backoff.IsStable(listed) {
			repeats = 0
		}
		if repeats < maxListRepeats && retry.Sleep(conn.Context, Backoff.Delay(repeats)) {
			l.driver.listAgainAfter(l.list(conn))
		}
	}
}

// Disconnected is called when a connection has ended.
func (l Login) Disconnected() {
	d := l.driver
	d.update(func() bool {
		d.env, d.conn = groups.Env{Login: d.env.Login}, nil
		return true
	})
}

// Notice takes the relay's notice of a roster. It is called by the goroutine that reads from the connection, so
// the publications that follow are held back by the time that they are read.
func (l Login) Notice(body []byte) {
	d := l.driver
	notice, err := logs.DecodeNotice(body)
	if err != nil {
		d.cfg.Drop(crypto.PublicKey{}, fmt.Errorf("client: %w", err))
		return
	}
	_ = d.locked(d.life, func() {
		if notice == (logs.Notice{}) {
			d.listAgainSoon()
			for _, g := range slices.Collect(maps.Values(d.running)) {
				d.step(g, groups.Noticed{})
			}
		} else if g := d.running[notice.Group]; g != nil {
			d.step(g, groups.Noticed{Roster: notice.Roster, Epoch: notice.Epoch, Removed: notice.Roster == [16]byte{}})
		}
		l.noticeAdmission(notice)
	})
}

// noticeAdmission fetches a group that the client has asked to join, when its roster begins to list the client. The letter
// that says so may go to another device. The caller holds the lock.
func (l Login) noticeAdmission(notice logs.Notice) {
	d := l.driver
	if g := d.running[notice.Group]; notice.Roster == [16]byte{} || g != nil && g.State.IsJoined() {
		return
	}
	if n, ok := d.consent.links.RequestFor(notice.Group); ok {
		d.step(d.group(notice.Group, n), groups.Listed{Roster: notice.Roster})
	}
}

// list passes the rows of the relay's list to their groups. Invitations come last, in the order of their ranks.
func (l Login) list(conn *exchange.Conn) error {
	var invitations []logs.GroupRow
	var ended []Name
	after := ""
	for page := range maxListPages {
		answer, err := l.driver.cfg.Requests.Do(conn.Context, logs.GroupsRequest(after))
		var rows []logs.GroupRow
		if err == nil {
			rows, after, err = logs.DecodeGroups(answer.Payload)
		}
		if err != nil {
			return fmt.Errorf("listing the Client's groups: %w", err)
		}
		if page == 0 && (len(rows) > 0 || !l.driver.Table.isEmpty()) {
			l.driver.Accepted.refresh(conn.Context)
		}
		for _, row := range rows {
			if n := (Name{row.Owner, row.ID}); l.hasEndedOwn(n) {
				ended = append(ended, n)
			} else if row.Used || row.Left {
				l.pass(conn, row)
			} else {
				invitations = append(invitations, row)
			}
		}
		if after == "" || len(invitations) > 0 && !l.driver.consent.isPossible() { // only invitations follow
			break
		}
	}
	// Shuffle within each rank, so that short sessions do not always miss the same invitations.
	rand.Shuffle(len(invitations), func(i, j int) { invitations[i], invitations[j] = invitations[j], invitations[i] })
	slices.SortStableFunc(invitations, func(a, b logs.GroupRow) int { return cmp.Compare(a.Rank, b.Rank) })
	for _, row := range invitations {
		l.pass(conn, row)
	}
	if len(ended) > 0 {
		l.driver.Tasks.Start(func() { l.repeatEnds(conn, ended) })
	}
	return nil
}

// hasEndedOwn reports whether the identity owns a group, and this device or another has ended it.
func (l Login) hasEndedOwn(n Name) bool {
	d := l.driver
	return n.Owner == d.Table.Self && (d.Table.Get(n).HasEnded() || d.Accepted.hasEnded(n))
}

// repeatEnds tells the relay of ended groups that it still lists.
func (l Login) repeatEnds(conn *exchange.Conn, names []Name) {
	for _, n := range names {
		l.driver.Rosters.leave(conn, n.Address(), math.MaxUint32)
	}
}

// pass passes a row to its group, unless it is an invitation that cannot be accepted.
func (l Login) pass(conn *exchange.Conn, row logs.GroupRow) {
	d, n := l.driver, Name{row.Owner, row.ID}
	_ = d.locked(conn.Context, func() {
		isKnown := d.Table.Get(n).State != nil || n.Owner == d.Table.Self || d.Accepted.includes(n)
		if d.conn == conn && !d.Accepted.isIgnored(n) && (isKnown || d.consent.isPossible()) {
			row.Used = row.Used || !row.Left && d.Accepted.includes(n) && !d.Table.Get(n).IsJoined() // so it is no invitation
			g := d.group(n.Address(), n)
			g.rank = row.Rank
			d.step(g, groups.Listed{Roster: row.Roster, Used: row.Used, Left: row.Left})
		}
	})
}
