package groupdriver

import (
	"fmt"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// maxListPages ends a list of groups that a relay would continue for ever.
const maxListPages = 64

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
		d.env, d.link = groups.Env{Login: d.env.Login + 1, Status: groups.Connecting}, nil
		return true
	})
}

// Connected is called when the relay has said what it can do. relayTime is in milliseconds, or zero.
func (l Login) Connected(link *exchange.Link, hasList bool, relayTime int64) {
	d, lists := l.driver, hasList && link.Supported && !l.driver.cfg.Secondary
	d.Clock.set(relayTime)
	d.update(func() bool {
		if link.Context.Err() != nil {
			return false
		}
		d.env, d.link = groups.Env{Login: d.env.Login, Status: groups.Online, Relay: link.Relay, Logs: link.Supported, Parts: hasList, Listing: lists}, link
		return true
	})
	if lists {
		d.Tasks.Start(func() {
			if err := l.list(link); link.Context.Err() == nil {
				d.Report(err)
			}
			d.update(func() bool {
				d.env.Listing = d.env.Listing && d.link != link
				return d.link == link
			})
		})
	}
}

// Disconnected is called when a connection has ended.
func (l Login) Disconnected() {
	d := l.driver
	d.update(func() bool {
		d.env, d.link = groups.Env{Login: d.env.Login}, nil
		return true
	})
}

// list passes each row of the relay's list to its group, unless that is an invitation that cannot be accepted.
func (l Login) list(link *exchange.Link) error {
	d, after := l.driver, ""
	for range maxListPages {
		answer, err := d.cfg.Requests.Do(link.Context, logs.GroupsRequest(after))
		var rows []logs.GroupRow
		if err == nil {
			rows, after, err = logs.DecodeGroups(answer.Payload)
		}
		if err != nil {
			return fmt.Errorf("listing the Client's groups: %w", err)
		}
		for _, row := range rows {
			n := Name{row.Owner, row.ID}
			_ = d.locked(link.Context, func() {
				if d.link == link && (d.Table.Get(n).State != nil || n.Owner == d.Table.Self || d.consent.isPossible()) {
					d.step(d.group(n.Address(), n), groups.Listed{Roster: row.Roster, Used: row.Used})
				}
			})
		}
		if after == "" {
			break
		}
	}
	return nil
}
