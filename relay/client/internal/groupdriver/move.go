package groupdriver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

var errSuperseded = errors.New("client: the move is outdated, because the owner has since signed a later roster " +
	"at the former relay; connect there to get that, and move the group again")

// fetchMove returns the relay's move of a group, or nil if that has just been lifted.
func (s *RosterService) fetchMove(conn *exchange.Conn, address logs.Group) (*groups.Forward, error) {
	answer, err := s.cfg.Requests.Do(conn.Context, logs.GetMoveRequest(address))
	if conn.Context.Err() != nil {
		return nil, exchange.ErrDisconnected
	}
	if err != nil {
		return nil, fmt.Errorf("client: asking the relay where the group has moved: %w", err)
	}
	m, err := parseMoveAnswer(answer.Payload)
	if m != nil && (m.Address() != address || m.From != conn.Relay) {
		err = errors.New("it is for another group or relay")
	}
	if err != nil {
		return nil, fmt.Errorf("client: the relay presents an invalid move of the group, which was not followed: %w", err)
	}
	if m == nil {
		return nil, nil
	}
	return &groups.Forward{To: m.To, Serial: m.Serial, Err: s.cfg.Client.Moved(m.URL, m.To)}, nil
}

func parseMoveAnswer(body []byte) (*roster.Move, error) {
	var answer frame.Object
	if err := answer.Parse(body); err != nil {
		return nil, err
	}
	encoded, err := logs.DecodeMove(&answer)
	if len(encoded) == 0 {
		return nil, err
	}
	return roster.ParseMove(encoded)
}

// Move runs a call of groups.Move, and stores whom it has taken along. Without that record, AnnounceMove removes too many
// members rather than too few.
func (d *Driver) Move(ctx context.Context, n Name, call groups.Call) error {
	before := d.Table.Get(n)
	err := d.Call(ctx, n, call)
	after := d.Table.Get(n)
	if before.IsHosted() && after.IsHosted() && after.Roster.Relay != before.Roster.Relay {
		ctx, cancel := context.WithTimeout(d.life, store.Timeout)
		defer cancel()
		taken := &store.Move{Serial: after.Roster.Admins.Serial, Members: after.Members}
		d.Report(d.cfg.Moves.Put(ctx, n.ID, before.Roster.Relay, taken))
	}
	return err
}

// AnnounceMove stores a signed move at the relay of former. It returns the members that have been removed there but not
// here, also with an error.
func (d *Driver) AnnounceMove(ctx context.Context, n Name, former *Driver, url string) ([]crypto.PublicKey, error) {
	if n.Owner != d.Table.Self || n.Owner != former.Table.Self {
		return nil, groups.ErrNotOwner
	}
	err := d.cfg.Connections.Retry(ctx, func(*exchange.Conn) error { return d.Call(ctx, n, groups.Call{Op: groups.Compare}) })
	if err == nil {
		err = d.Table.Get(n).Moved
	}
	if err != nil {
		return nil, err
	}
	a := &announcement{here: d, former: former, name: n, url: url}
	err = former.cfg.Connections.Retry(ctx, func(conn *exchange.Conn) error { return a.run(ctx, conn) })
	return a.missedRemovals(), err
}

// An announcement is the state of one call of AnnounceMove.
type announcement struct {
	here, former *Driver
	name         Name
	url          string
	theirs       *roster.Roster // the latest of the former relay, or nil
	taken        *store.Move    // taken says whom the owner took along from the former relay. It may be nil.
}

func (a *announcement) run(ctx context.Context, conn *exchange.Conn) error {
	taken, err := a.here.cfg.Moves.Get(ctx, a.name.ID, conn.Relay)
	if err != nil {
		return err
	}
	a.taken = taken
	for resigned := false; ; resigned = true {
		v := a.here.Table.Get(a.name)
		if !v.IsHosted() {
			return groups.ErrNotHosted
		}
		ours := v.Roster
		m := &roster.Move{
			Owner: a.name.Owner, Group: a.name.ID, From: conn.Relay, To: ours.Relay, Serial: ours.Admins.Serial, URL: a.url,
		}
		if err := m.Check(); err != nil {
			return fmt.Errorf("client: %w", err)
		}
		refused := a.put(ctx, conn, m)
		theirs, err := a.fetchTheirs(ctx, conn) // it is final if the move has been stored
		if err != nil {
			return err
		}
		if theirs != nil && m.IsLiftedBy(theirs) {
			return errSuperseded
		}
		a.theirs = theirs
		if theirs == nil || theirs.Admins.Serial < m.Serial || resigned {
			return refused
		}

		// Another of the owner's devices has changed the admins there, and has used the same serial for that.
		admins := slices.DeleteFunc(slices.Clone(ours.Admins.Keys), func(k crypto.PublicKey) bool { return !theirs.IsAdmin(k) })
		err = a.here.Call(ctx, a.name, groups.Call{Op: groups.SetAdmins, Keys: admins, SignsAgain: true})
		if err != nil {
			return err
		}
	}
}

func (a *announcement) put(ctx context.Context, conn *exchange.Conn, m *roster.Move) error {
	if !conn.Supported {
		return conn.Explain(logs.Feature, exchange.ErrUnsupported)
	}
	_, err := a.former.cfg.Requests.Do(ctx, logs.EncodeMove(logs.PutMoveVerb, m.Sign(a.former.cfg.Identity)))
	if err != nil {
		return fmt.Errorf("client: storing the move at the former relay: %w", err)
	}
	return nil
}

// fetchTheirs returns the former relay's roster, or nil. It bypasses that client's machine, which may have a later one.
func (a *announcement) fetchTheirs(ctx context.Context, conn *exchange.Conn) (*roster.Roster, error) {
	address := a.name.Address()
	read := logs.Read{Log: address.Roster()}
	reply, err := conn.Call(ctx, newFrame(frame.TypeRead, read.Append(nil)))
	if err != nil {
		return nil, err
	}
	fetched := a.former.Rosters.open(conn, address, groups.Fetch{Whole: true}, reply)
	return fetched.Roster, fetched.Err
}

// missedRemovals returns the members that the former relay's roster lacks, although they joined before its epoch.
func (a *announcement) missedRemovals() (keys []crypto.PublicKey) {
	v := a.here.Table.Get(a.name)
	if a.theirs == nil || !v.IsHosted() {
		return nil
	}
	for _, m := range v.Roster.Members {
		joinedBefore := m.Since < a.theirs.Epoch || m.Since > v.Roster.Epoch // the latter counts as zero
		if joinedBefore && a.mayHaveBeenTaken(m.Key) && !a.theirs.Has(m.Key) {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// mayHaveBeenTaken reports whether a member may have come from the former relay. The record says nothing if the group
// has been back there since.
func (a *announcement) mayHaveBeenTaken(key crypto.PublicKey) bool {
	return a.taken == nil || a.taken.Serial < a.theirs.Admins.Serial || slices.Contains(a.taken.Members, key)
}
