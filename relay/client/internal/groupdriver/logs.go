package groupdriver

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

const (
	invitationWait = 10 * time.Second // how long opening a log waits for a group that is unknown, without a deadline
	repairWait     = 10 * time.Second // see compare
	repairPause    = 500 * time.Millisecond
	maxCompared    = 64 // how many roster IDs from the relay's replies are remembered
)

// logAccess implements extension.Rosters.
type logAccess struct {
	driver *Driver

	mu       sync.Mutex
	compared []seenRoster // the latest that have caused a comparison

	syncing sync.Map // syncing maps a Name to a channel that is closed when its call of View ends; see shareSync.
}

// Logs returns what logs need of the groups.
func (d *Driver) Logs() extension.Rosters { return &logAccess{driver: d} }

// A seenRoster is the ID of a roster that the relay has named on a connection.
type seenRoster struct {
	conn *exchange.Conn
	id   [16]byte
}

func (l *logAccess) IsHosted(owner crypto.PublicKey, id crypto.GroupID) bool {
	return l.driver.Table.Get(Name{owner, id}).IsHosted()
}

func (l *logAccess) Ended(owner crypto.PublicKey, id crypto.GroupID) <-chan struct{} {
	if v := l.driver.Table.Get(Name{owner, id}); v.IsJoined() {
		return v.ended
	}
	return nil
}

func (l *logAccess) Host(ctx context.Context, conn *exchange.Conn, owner crypto.PublicKey, id crypto.GroupID) error {
	n, table := Name{owner, id}, l.driver.Table
	defer l.driver.consent.grant(n)()
	var patience <-chan time.Time
	if _, ok := ctx.Deadline(); !ok {
		patience = time.After(invitationWait)
	}
	for asked, askedAsMember := false, false; ; {
		v, changed := table.Watch(n)
		_, err := l.View(ctx, conn, owner, id, nil)
		switch {
		case err != nil && err == ctx.Err() && v.Err == groups.ErrKeyLost:
			err = v.Err
		case err != groups.ErrNotHosted && err != groups.ErrKeyLost:
			return err
		case err == groups.ErrKeyLost:
		case owner == table.Self:
			failed := l.driver.Call(ctx, n, groups.Call{Op: groups.Host})
			if !table.Get(n).IsHosted() {
				return failed
			}
			l.driver.Report(failed) // The group is hosted, so the failure only means that some members were not told.
			_, err = l.View(ctx, conn, owner, id, nil)
			return err
		case !asked || !askedAsMember && v.State != nil:
			asked, askedAsMember = true, v.State != nil
			if err := l.driver.Call(ctx, n, groups.Call{Op: groups.Host}); err != nil {
				return err
			}
		}
		if patience != nil && err == groups.ErrNotHosted && v.IsHosted() { // View has already waited for a repair
			return err
		}
		select {
		case <-changed:
		case <-patience:
			if table.Get(n).State == nil {
				return err
			}
		case <-conn.Context.Done():
			return exchange.ErrDisconnected
		case <-ctx.Done():
			switch {
			case err == groups.ErrKeyLost:
				return fmt.Errorf("%w: %w", err, ctx.Err())
			case table.Get(n).State == nil:
				return fmt.Errorf("client: waiting to be added to the group, as also after a removal; "+
					"check its owner and ID, and for its first log, that the owner is online: %w", ctx.Err())
			}
			return fmt.Errorf("client: waiting for the group's owner to give the relay the roster: %w", ctx.Err())
		}
	}
}

func (l *logAccess) View(ctx context.Context, conn *exchange.Conn, owner crypto.PublicKey, id crypto.GroupID, seen *[16]byte) (*extension.View, error) {
	n := Name{owner, id}
	v := l.driver.Table.Get(n)
	began := time.Now()
	if v.synced != conn {
		done := l.shareSync(ctx, conn, n)
		defer done()
		v = l.driver.Table.Get(n)
	}
	isCurrent := v.synced == conn && v.IsHosted() && (seen == nil || *seen == v.Roster.ID || l.hasCompared(conn, *seen))
	for !isCurrent || !v.IsHosted() || v.LacksLogKeys && v.HasKey() { // a letter may overtake the comparison
		if err := l.compare(ctx, conn, n, began); err != nil {
			return nil, err
		} else if conn.Context.Err() != nil {
			return nil, exchange.ErrDisconnected
		}
		if v, isCurrent = l.driver.Table.Get(n), true; seen != nil {
			l.noteCompared(conn, *seen)
		}
	}
	if !v.HasKey() || v.Err == groups.ErrRemoved {
		return nil, v.Err
	}
	return v.forLogs(), nil
}

// shareSync lets logs that are opened together share the first comparison on a connection. Each call of Compare needs a fetch
// that begins after it, so they would take a further round trip. The first caller returns at once, and the others when it is done.
func (l *logAccess) shareSync(ctx context.Context, conn *exchange.Conn, n Name) (done func()) {
	ended := make(chan struct{})
	first, isTaken := l.syncing.LoadOrStore(n, ended)
	if !isTaken {
		return func() {
			l.syncing.Delete(n)
			close(ended)
		}
	}
	select {
	case <-first.(chan struct{}):
	case <-conn.Context.Done():
	case <-ctx.Done():
	}
	return func() {}
}

func (l *logAccess) Compare(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID) error {
	return l.driver.cfg.Connections.Retry(ctx, func(conn *exchange.Conn) error {
		return l.compare(ctx, conn, Name{owner, id}, time.Now())
	})
}

func (l *logAccess) Moved(ctx context.Context, conn *exchange.Conn, owner crypto.PublicKey, id crypto.GroupID) error {
	n := Name{owner, id}
	if err := l.compare(ctx, conn, n, time.Now()); err != nil {
		return err
	}
	moved := l.driver.Table.Get(n).Moved
	if moved == nil && conn.Context.Err() != nil {
		return exchange.ErrDisconnected
	}
	return moved
}

func (l *logAccess) Stored(owner crypto.PublicKey, id crypto.GroupID) *extension.View {
	if v := l.driver.Table.Get(Name{owner, id}); v.IsHosted() && v.HasKey() {
		return v.forLogs()
	}
	return nil
}

func (v *View) forLogs() *extension.View {
	return &extension.View{Has: v.Has, Admins: v.Roster.Admins, Removed: v.Ledger.Removed, Keys: v.LogKeys, Current: v.logKey, Err: v.Err}
}

// compare compares the rosters. A member without the key block cannot tell a removal from a relay that has lost
// the roster, so it waits for the signal or the repair, until repairWait after began.
func (l *logAccess) compare(ctx context.Context, conn *exchange.Conn, n Name, began time.Time) error {
	for {
		err := l.driver.Call(ctx, n, groups.Call{Op: groups.Compare})
		if err != groups.ErrNotHosted || !l.driver.Table.Get(n).IsHosted() || time.Since(began) >= repairWait {
			return err
		}
		select {
		case <-time.After(repairPause):
		case <-conn.Context.Done():
			return exchange.ErrDisconnected
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *logAccess) hasCompared(conn *exchange.Conn, id [16]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.compared, seenRoster{conn, id})
}

// noteCompared records a comparison. A zero ID is not recorded, because the relay can lose a roster again.
func (l *logAccess) noteCompared(conn *exchange.Conn, id [16]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id != [16]byte{} {
		l.compared = append(l.compared[max(0, len(l.compared)+1-maxCompared):], seenRoster{conn, id})
	}
}
