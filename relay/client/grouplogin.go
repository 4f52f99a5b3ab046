package client

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// maxListPages ends a list of groups that a relay would continue for ever.
const maxListPages = 64

// A groupLogin tells the groups of the Client's connections, and of the relay's list of its groups.
type groupLogin struct {
	driver   *groupDriver
	requests *request.Table
}

// connecting is called after a login, before anything is read.
func (l *groupLogin) connecting() {
	d := l.driver
	d.update(func() bool {
		d.env, d.link = groups.Env{Login: d.env.Login + 1, Status: groups.Connecting}, nil
		return true
	})
}

// connected is called when the relay has said what it can do. relayTime is in milliseconds, or zero.
func (l *groupLogin) connected(link *exchange.Link, hasList bool, relayTime int64) {
	d, lists := l.driver, hasList && link.Supported && !l.driver.secondary
	d.clock.set(relayTime)
	d.update(func() bool {
		if link.Context.Err() != nil {
			return false
		}
		d.env, d.link = groups.Env{Login: d.env.Login, Status: groups.Online, Relay: link.Relay, Logs: link.Supported, Parts: hasList, Listing: lists}, link
		return true
	})
	if lists {
		d.tasks.start(func() {
			if err := l.list(link); link.Context.Err() == nil {
				d.report(err)
			}
			d.update(func() bool {
				d.env.Listing = d.env.Listing && d.link != link
				return d.link == link
			})
		})
	}
}

func (l *groupLogin) disconnected() {
	d := l.driver
	d.update(func() bool {
		d.env, d.link = groups.Env{Login: d.env.Login}, nil
		return true
	})
}

// list passes each row of the relay's list to its group, unless that is an invitation that cannot be accepted.
func (l *groupLogin) list(link *exchange.Link) error {
	d, after := l.driver, ""
	for range maxListPages {
		answer, err := l.requests.Do(link.Context, logs.GroupsRequest(after))
		var rows []logs.GroupRow
		if err == nil {
			rows, after, err = logs.DecodeGroups(answer.Payload)
		}
		if err != nil {
			return fmt.Errorf("listing the Client's groups: %w", err)
		}
		for _, row := range rows {
			n := groupName{row.Owner, row.ID}
			_ = d.locked(link.Context, func() {
				if d.link == link && (d.table.get(n).State != nil || n.owner == d.table.self || d.consent.isPossible()) {
					d.step(d.group(n.address(), n), groups.Listed{Roster: row.Roster, Used: row.Used})
				}
			})
		}
		if after == "" {
			break
		}
	}
	return nil
}

// A relayClock continues the time that a relay has told, however the local clock is set meanwhile.
type relayClock struct {
	local   func() time.Time
	reading atomic.Pointer[clockReading]
}

type clockReading struct {
	millis int64
	at     time.Time // monotonic
}

func (c *relayClock) set(millis int64) {
	if millis > 0 {
		c.reading.Store(&clockReading{millis, time.Now()})
	}
}

// millis returns the relay's time, or zero if no relay has told it.
func (c *relayClock) millis() int64 {
	if r := c.reading.Load(); r != nil {
		return r.millis + time.Since(r.at).Milliseconds()
	}
	return 0
}

// now returns the relay's time, or the local one if no relay has told it.
func (c *relayClock) now() time.Time {
	if millis := c.millis(); millis > 0 {
		return time.UnixMilli(millis)
	}
	return c.local()
}

// latest returns the latest time that it may be, so that a roster that the relay accepts is not refused.
func (c *relayClock) latest() time.Time {
	return time.UnixMilli(max(c.local().UnixMilli(), c.millis())).Add(time.Minute)
}
