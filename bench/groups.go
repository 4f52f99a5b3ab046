package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/transport"
)

// A meter counts a client's traffic.
type meter struct {
	downloaded atomic.Int64 // bytes of frames, without those of the transport
	uploaded   atomic.Int64 // likewise
	requests   atomic.Int64 // REQUEST and READ frames
}

// attach makes a client accept all groups, and counts the traffic of its connections.
func (m *meter) attach(c *client.Config) {
	c.AcceptGroup = func(context.Context, client.Invitation) bool { return true }
	dial := c.Dial
	c.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return meteredConn{conn, m}, nil
	}
}

// awaitSilence returns when nothing has been downloaded for the setting settle.
func (m *meter) awaitSilence(t *trial) {
	for before := int64(-1); before != m.downloaded.Load() && t.ctx.Err() == nil; t.sleep(t.settle) {
		before = m.downloaded.Load()
	}
}

type meteredConn struct {
	transport.Conn
	meter *meter
}

func (c meteredConn) Read() (transport.Kind, []byte, error) {
	kind, b, err := c.Conn.Read()
	c.meter.downloaded.Add(int64(len(b)))
	return kind, b, err
}

func (c meteredConn) Write(kind transport.Kind, messages [][]byte) (int, error) {
	for _, b := range messages {
		c.meter.uploaded.Add(int64(len(b)))
		if f, err := frame.DecodeBrep(b); err == nil && (f.Type == frame.TypeRequest || f.Type == frame.TypeRead) {
			c.meter.requests.Add(1)
		}
	}
	return c.Conn.Write(kind, messages)
}

// await polls a condition until it holds or the trial fails.
func (t *trial) await(condition func() bool) {
	for !condition() && t.ctx.Err() == nil {
		t.sleep(5 * time.Millisecond)
	}
}

// changeDownload measures the KB that an online member downloads for one change of a hosted group. It is
// the largest of four: an addition and a removal, by the owner and by an admin.
func changeDownload(t *trial) (sample, error) {
	if err := startSotto(t, "ws", "", "--limits", "off"); err != nil {
		return sample{}, err
	}
	// User 0 is the owner, user 1 the admin and user 2 the member. The last two users are newcomers.
	var watched meter
	clients, keys := make([]*client.Client, 3), make([]crypto.PublicKey, t.groupMembers+3)
	for i := range keys {
		m := new(meter)
		if i == 2 {
			m = &watched
		}
		c, err := sottoClients{configure: m.attach}.connect(t, t.users[i]) // which publishes a card
		if err != nil {
			return sample{}, err
		}
		if keys[i] = t.users[i].Public(); i < len(clients) {
			clients[i] = c
		} else {
			c.Close()
		}
	}
	owners, err := clients[0].NewGroup(t.ctx)
	if err != nil {
		return sample{}, err
	}
	t.check(owners.Add(t.ctx, keys[1:1+t.groupMembers]...))
	t.check(owners.SetAdmins(t.ctx, keys[1]))
	admins, members := clients[1].Group(owners.Owner(), owners.ID()), clients[2].Group(owners.Owner(), owners.ID())
	for _, g := range []*client.Group{admins, members} {
		if _, err := history.Open(t.ctx, g, benchName, nil); err != nil {
			return sample{}, err
		}
	}
	watched.awaitSilence(t)

	var most int64
	measure := func(change error, size int) {
		t.check(change)
		t.await(func() bool { return len(members.Members()) == size && members.Err() == nil })
		watched.awaitSilence(t)
		most = max(most, watched.downloaded.Swap(0))
	}
	watched.downloaded.Store(0)
	for i, g := range []*client.Group{owners, admins} {
		newcomer := keys[1+t.groupMembers+i]
		measure(g.Add(t.ctx, newcomer), t.groupMembers+1)
		measure(g.Remove(t.ctx, newcomer), t.groupMembers)
	}
	return sample{value: float64(most) / 1000}, nil
}

// loginRequests counts the requests of a client that restarts with many hosted groups in its Store, none of
// which has changed.
func loginRequests(t *trial) (sample, error) {
	if err := startSotto(t, "ws", "", "--limits", "off"); err != nil {
		return sample{}, err
	}
	owner, err := sottoClients{}.connect(t, t.users[0])
	if err != nil {
		return sample{}, err
	}
	store := inbox.NewMemoryState(nil)
	login := func(m *meter) (*client.Client, error) {
		return sottoClients{noExtraCard: true, configure: func(c *client.Config) {
			m.attach(c)
			c.Store = store
		}}.connect(t, t.users[1])
	}
	var first, second meter
	member, err := login(&first)
	if err != nil {
		return sample{}, err
	}
	t.inParallel(t.groups, func(int) error {
		g, err := owner.NewGroup(t.ctx)
		if err == nil {
			err = g.Add(t.ctx, t.users[1].Public())
		}
		if err == nil {
			_, err = history.Open(t.ctx, g, benchName, nil)
		}
		if err == nil {
			_, err = history.Open(t.ctx, member.Group(g.Owner(), g.ID()), benchName, nil)
		}
		return err
	})
	first.awaitSilence(t)
	member.Close()

	if member, err = login(&second); err != nil {
		return sample{}, err
	}
	second.awaitSilence(t)
	if n := len(member.Groups()); n != t.groups {
		return sample{}, fmt.Errorf("the member has %d of its %d groups", n, t.groups)
	}
	return sample{value: float64(second.requests.Load())}, nil
}

// strangersRosters measures the KB, in both directions, that one stranger's rosters add to the login of a victim who
// refuses all invitations. The relay has default limits.
func strangersRosters(t *trial) (sample, error) {
	if err := startSotto(t, "tcp", "brep", "--data", "data"); err != nil {
		return sample{}, err
	}
	victim := t.users[0]
	store := inbox.NewMemoryState(nil)
	login := func() (traffic int64, err error) {
		var m meter
		c, err := sottoClients{noExtraCard: true, configure: func(c *client.Config) {
			m.attach(c)
			c.AcceptGroup = func(context.Context, client.Invitation) bool { return false }
			c.Store = store
		}}.connect(t, victim)
		if err != nil {
			return 0, err
		}
		defer c.Close()
		err = c.SyncGroups(t.ctx)
		m.awaitSilence(t)
		return m.downloaded.Load() + m.uploaded.Load(), err
	}
	if _, err := login(); err != nil { // only the first one publishes a card
		return sample{}, err
	}
	undisturbed, err := login()
	if err != nil {
		return sample{}, err
	}
	if err := storeInvitations(t, victim); err != nil {
		return sample{}, err
	}
	listed, err := countListedGroups(t, 0)
	if err != nil {
		return sample{}, err
	}
	if listed != t.invitations {
		return sample{}, fmt.Errorf("the relay lists %d of the stranger's %d rosters", listed, t.invitations)
	}
	disturbed, err := login()
	return sample{value: float64(disturbed-undisturbed) / 1000}, err
}

const (
	invitationsPerOwner = 256  // that a relay lists for one key
	earlierLogKeys      = 1023 // in the largest key block
)

// storeInvitations stores rosters that list the victim, all from one address. Their owners are the users from 1 on.
func storeInvitations(t *trial, victim *crypto.Identity) error {
	members := []crypto.PublicKey{victim.Public()}
	for len(members) < roster.MaxMembers {
		id, err := crypto.GenerateIdentity()
		if err != nil {
			return err
		}
		members = append(members, id.Public())
	}
	// The victim's frames have the size of those that are sealed to a card.
	cardKeys, err := victim.CardKeys(1)
	if err != nil {
		return err
	}
	card, err := crypto.NewCard(victim, 1, time.Now(), time.Now().Add(time.Hour), cardKeys)
	if err != nil {
		return err
	}

	var owner logPeer
	for i := range t.invitations {
		user := 1 + i/invitationsPerOwner
		if i%invitationsPerOwner == 0 {
			if owner, err = loginFrom(t, ownerHost, user); err != nil {
				return err
			}
		}
		r, err := largestRoster(t.users[user], owner.relay, members, card.SealKey(crypto.SuiteXWing))
		if err != nil {
			return err
		}
		if err := owner.call(frame.TypeRoster, slices.Concat([]byte{0}, r.Encoded, r.KeyBlock)); err != nil {
			return fmt.Errorf("roster %d: %w", i+1, err)
		}
	}
	return nil
}

// largestRoster returns the hosted roster of a new group in which all members are admins, with a full key block.
func largestRoster(
	owner *crypto.Identity, relay crypto.PublicKey, members []crypto.PublicKey, victim *crypto.SealKey,
) (*roster.Roster, error) {
	first, err := crypto.NewGroup()
	if err != nil {
		return nil, err
	}
	key, err := first.Next(time.Now())
	if err != nil {
		return nil, err
	}
	r := roster.Roster{Admins: roster.SignAdmins(owner, key.ID(), 1, members), Serial: 1, Epoch: key.Epoch(), Relay: relay}
	for _, member := range members {
		r.Members = append(r.Members, roster.Member{Key: member, Since: 1})
	}
	earlier := make(roster.LogKeys, earlierLogKeys)
	for i := range earlier {
		earlier[i].Epoch = uint32(1 + i)
	}
	block := roster.NewKeyBlock(r.Address(), key, earlier)

	f := frame.Brep{Type: frame.TypeSealed, ID: r.FrameID(), Sender: owner.Public()}
	f.Payload, f.Signature, err = crypto.Seal(owner, victim, f.ID, roster.Content(key, nil))
	if err != nil {
		return nil, err
	}
	// Nobody opens the other frames, so they differ from the victim's only in the recipient, which begins the payload.
	for _, to := range append(slices.Clone(members), owner.Public()) {
		copy(f.Payload, to[:])
		block.Frames[to] = f.Append(nil)
	}
	r.KeyBlock = block.Encode()
	return roster.Sign(owner, r)
}

// countListedGroups returns how many groups the relay lists for a user.
func countListedGroups(t *trial, user int) (count int, err error) {
	p, err := loginFrom(t, crowdHost, user)
	if err != nil {
		return 0, err
	}
	defer p.conn.Close()
	for after := ""; ; {
		p.write(&frame.Brep{Type: frame.TypeRequest, Payload: frame.AppendRequest(nil, 1, logs.GroupsRequest(after))})
		b, err := p.exchange(splitBrep)
		for err == nil && frame.Type(b[frame.BrepTypeOffset]) != frame.TypeResponse {
			b, err = p.next(splitBrep)
		}
		if err != nil {
			return 0, err
		}
		rows, next, err := logs.DecodeGroups(b[frame.BrepHeaderSize:])
		count += len(rows)
		if err != nil || next == "" {
			return count, err
		}
		after = next
	}
}
