package groupdriver

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
)

const (
	acceptedPause = 20 * time.Millisecond // acceptedPause lets the changes of many groups collect.
	acceptedRetry = time.Minute           // acceptedRetry is the wait after the record could not be written.
)

// The reasons why a group cannot be given an alias.
var (
	ErrAliasTaken    = errors.New("client: another of the identity's groups has this alias; choose a different one")
	errAliasUnhosted = errors.New("client: only a hosted group can have an alias; open one of its logs first")
)

// Accepted keeps the client's groups and the identity's record of them in step, so that each of its devices follows the
// others into and out of groups (spec groups.md, "Several devices"). It is safe for concurrent use.
type Accepted struct {
	driver  *Driver
	records *records.Table
	needed  chan struct{} // closed when the identity may have hosted groups
	need    func()
	atStart acceptedRecord // the record as it was at the start, since a login may replace it before run begins

	mu      sync.Mutex
	data    []byte         // the latest copy of the record
	decoded acceptedRecord // decoded is the decoded form of data. It is never modified.
}

func newAccepted(d *Driver) *Accepted {
	a := &Accepted{driver: d, records: d.cfg.Records, needed: make(chan struct{})}
	a.need = sync.OnceFunc(func() { close(a.needed) })
	a.records.SetMerge(acceptedName, mergeAccepted)
	a.atStart = a.current()
	return a
}

// current returns the device's copy of the record. One that cannot be decoded counts as empty.
func (a *Accepted) current() acceptedRecord {
	data := a.records.Cached(acceptedName)
	a.mu.Lock()
	defer a.mu.Unlock()
	if !bytes.Equal(data, a.data) {
		a.data = data
		a.decoded, _ = decodeAccepted(data)
	}
	return a.decoded
}

// includes reports whether one of the identity's devices has accepted a group, and none has left it since.
func (a *Accepted) includes(n Name) bool {
	g := a.current()[n]
	return g.wasJoined() && g.Merge(a.own(n)).IsActive()
}

// isIgnored reports whether the client passes over a group of its own identity that the relay lists: one for device logs,
// which only the SDK uses, or one that another device has ended.
func (a *Accepted) isIgnored(n Name) bool {
	if n.Owner != a.driver.Table.Self || a.driver.Table.Get(n).State != nil {
		return false
	}
	return roster.IsDeviceGroup(n.ID) || a.hasEnded(n)
}

// hasEnded reports whether the record shows that the identity's membership of a group has ended.
func (a *Accepted) hasEnded(n Name) bool { return a.current()[n].wasJoined() && !a.includes(n) }

// IsRequested reports whether one of the identity's devices has asked to join a group, and still waits.
func (a *Accepted) IsRequested(n Name) bool { return a.current()[n].isRequested() }

// WasHosted reports whether any device has recorded a membership of the group. Devices record only memberships of hosted groups.
func (a *Accepted) WasHosted(n Name) bool { return a.current()[n].wasJoined() }

// WasRequested reports whether any device has ever asked to join a group. Even if one request has ended, another may
// still be waiting.
func (a *Accepted) WasRequested(n Name) bool { return a.current()[n].requests > 0 }

func (a *Accepted) hasRequests() bool {
	for _, g := range a.current() {
		if g.isRequested() {
			return true
		}
	}
	return false
}

// SetRequested tells the other devices that this one has asked to join a group, or waits no longer. Whichever of them gets
// the invitation then accepts it. If this fails, only the device that has asked does.
func (a *Accepted) SetRequested(ctx context.Context, n Name, isRequested bool) {
	if !isRequested && !a.IsRequested(n) {
		return
	}
	ctx, cancel := a.whileConnected(ctx)
	defer cancel()
	_ = a.update(ctx, func(r acceptedRecord) error {
		if g := r[n]; g.isRequested() != isRequested {
			g.requests++
			r[n] = g
		}
		return nil
	})
}

func (a *Accepted) own(n Name) groups.Membership {
	return a.driver.Table.Get(n).State.Membership(a.driver.Table.Self)
}

// refresh gets what other devices have recorded, and ends the memberships that they have ended. If that fails, the
// application is asked about their groups.
func (a *Accepted) refresh(ctx context.Context) {
	a.need()
	_ = a.records.Refresh(ctx)
	a.follow(a.current())
}

// run follows the changes of the groups and of the record, until the client ends.
func (a *Accepted) run() {
	life, table := a.driver.life, a.driver.Table
	seen := a.atStart
	if len(seen) > 0 || a.driver.cfg.Shared {
		a.need()
	}
	var recordChanged <-chan struct{}
	for needed := a.needed; ; {
		_, groupsChanged := table.Names()
		if needed == nil {
			_, recordChanged = a.records.Watch(acceptedName)
		}
		seen = a.follow(seen)
		err := a.flush(life)
		var again <-chan time.Time
		if err != nil && life.Err() == nil {
			a.driver.cfg.Logger.Warn("client: the identity's other devices have not been told of a change of its groups", "err", err)
			again, groupsChanged = time.After(acceptedRetry), nil
		}
		select {
		case <-needed:
			needed = nil
		case <-groupsChanged:
		case <-recordChanged:
		case <-again:
		case <-life.Done():
			return
		}
		retry.Sleep(life, acceptedPause)
	}
}

// follow tells the machines of the groups that other devices have left, or have joined since an earlier copy of the
// record. It returns the present one.
func (a *Accepted) follow(before acceptedRecord) acceptedRecord {
	d, now := a.driver, a.current()
	for _, n := range a.openGroups(now) {
		g := now[n]
		if !g.wasJoined() || a.isIgnored(n) {
			continue
		}
		isActive, isJoined := g.Merge(a.own(n)).IsActive(), d.Table.Get(n).IsJoined()
		isNew := before[n].Membership != g.Membership
		if isJoined && !isActive || !isJoined && isActive && isNew && !d.cfg.Secondary {
			d.feed(n, groups.Recorded{Membership: g.Membership})
		}
	}
	return now
}

// openGroups returns the groups that this device has or that a record shows as accepted. Both agree that all others have ended.
func (a *Accepted) openGroups(r acceptedRecord) []Name {
	names, _ := a.driver.Table.Names()
	for n, g := range r {
		if g.isAccepted() {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, compareNames)
	return slices.Compact(names)
}

// addOwn adds the groups that this device has joined or left to a record. It reports whether there were any.
func (a *Accepted) addOwn(r acceptedRecord, add func(Name, acceptedGroup)) (found bool) {
	for _, n := range a.openGroups(r) {
		old, view := r[n], a.driver.Table.Get(n)
		g, merged := old, old.Merge(a.own(n))
		// The client has left and returned. Another device may have recorded the end of the earlier membership.
		hasReturned := merged.IsActive() && merged.Since > old.Since
		if old.wasJoined() && (merged.IsActive() != old.IsActive() || hasReturned) || !old.wasJoined() && view.IsHosted() {
			g.Membership = merged
			if view.HasEnded() && n.Owner == a.driver.Table.Self { // a full record drops the lowest, and its epoch may be 1
				g.Ended = max(g.Ended, uint32(a.driver.Clock.Now().Unix()))
			}
		}
		if g.isRequested() && view.IsJoined() && merged.IsActive() {
			g.requests++
		}
		if g != old {
			add(n, g)
			found = true
		}
	}
	return found
}

// Settle waits until what this device has joined or left is recorded, unless there is no connection. After a failure,
// that is repeated in the background.
func (a *Accepted) Settle(ctx context.Context) {
	ctx, cancel := a.whileConnected(ctx)
	defer cancel()
	_ = a.flush(ctx)
}

// whileConnected returns a context that ends with the present connection, or at once if there is none.
func (a *Accepted) whileConnected(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	conn := a.driver.cfg.Connections.Current()
	if conn == nil {
		cancel()
		return ctx, cancel
	}
	stop := context.AfterFunc(conn.Context, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// flush records the groups that this device has joined or left. If there are any, it waits for a connection. A relay
// without records is no error.
func (a *Accepted) flush(ctx context.Context) error {
	if !a.addOwn(a.current(), func(Name, acceptedGroup) {}) {
		return nil
	}
	err := a.update(ctx, func(acceptedRecord) error { return nil })
	if errors.Is(err, records.ErrUnsupported) {
		return nil
	}
	return err
}

func (a *Accepted) update(ctx context.Context, change func(acceptedRecord) error) error {
	a.need()
	return a.records.Update(ctx, acceptedName, func(old []byte) ([]byte, error) {
		r, err := decodeAccepted(old)
		if err != nil {
			return nil, err
		}
		a.addOwn(r, func(n Name, g acceptedGroup) { r[n] = g })
		err = change(r)
		return r.encode(), err
	})
}

// SetAlias names a group on all of the identity's devices.
func (a *Accepted) SetAlias(ctx context.Context, n Name, alias string) error {
	return a.update(ctx, func(r acceptedRecord) error {
		g := r[n]
		switch {
		case !g.wasJoined() && a.driver.Table.Get(n).IsJoined():
			return errAliasUnhosted
		case !g.wasJoined():
			return groups.ErrNoKey
		case g.alias == alias:
		case r.hasAlias(alias):
			return ErrAliasTaken
		default:
			g.alias, g.aliasSerial = alias, g.aliasSerial+1
			r[n] = g
		}
		return nil
	})
}

// An Alias is a group that the identity has accepted, with the name that its user has given it, if any.
type Alias struct {
	Name
	Alias string
}

// List returns the groups that the identity has accepted and not left, in order.
func (a *Accepted) List(ctx context.Context) ([]Alias, error) {
	a.need()
	err := a.records.Refresh(ctx)
	if err != nil {
		return nil, err
	}
	r, err := decodeAccepted(a.records.Cached(acceptedName))
	if err != nil {
		return nil, err
	}
	a.addOwn(r, func(n Name, g acceptedGroup) { r[n] = g })
	var all []Alias
	for _, n := range r.names() {
		if r[n].isAccepted() && !a.isIgnored(n) {
			all = append(all, Alias{n, r[n].alias})
		}
	}
	return all, nil
}
