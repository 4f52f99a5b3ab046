package client

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/grouptopics"
)

// Errors of group operations.
var (
	// ErrNoGroupKey means that the Client has no key for the group, or for the epoch.
	ErrNoGroupKey = groups.ErrNoKey

	// ErrRemoved means that the Client was removed from the group, or has left it. It wraps ErrNoGroupKey.
	ErrRemoved = groups.ErrRemoved

	// ErrNotOwner means that the operation is reserved for the group's owner, or for the owner and
	// the admins.
	ErrNotOwner = groups.ErrNotOwner

	// ErrGroupElsewhere means that a group is hosted by another relay than the Client's. See [Group.Move].
	ErrGroupElsewhere = groups.ErrOtherRelay
)

// Names selects how much of a topic's name is hidden from relays
// (spec native.md, "Blinded topics"). Room names are never hidden.
type Names uint8

const (
	NamesClear   Names = iota // relays see the name
	NamesBlinded              // they see which topics share a prefix; wildcards only as the last level
	NamesFlat                 // they see which levels are equal; + is allowed at any level
)

// An Invitation offers membership of a group. All its fields have been verified.
type Invitation struct {
	Owner crypto.PublicKey
	ID    crypto.GroupID

	// From is the owner or an admin: the one who added the Client, or if its letter was lost, the one who
	// last changed the members.
	From crypto.PublicKey
}

// A Group is a set of identities that share a secret key. The key encrypts publications to topics and
// rooms and the logs of package history, and can blind topic names. The owner and its admins define
// membership in a signed list, the roster; the relay has no say. Every member can read and write, and
// Publication.From identifies the author. For logs that only admins write, see [Client.NewReadOnlyGroup].
//
// A group with admins or logs is hosted: the relay keeps its roster, and so knows the members. Changes
// then wait for a connection to that relay, and the group can have at most 256 members beside its owner.
// Any other group may grow larger, but then has no roster.
//
// Removing a member starts a new epoch with a new key. The removed member is told, but can still read
// what others publish before they learn of that. In a hosted group, the relay tells all their sessions at once.
// Publications under the keys of up to 7 earlier epochs
// are accepted for 15 days, from current members only. A member without a roster (see [Group.Members])
// cannot check that, and should check Publication.From.
//
// The relay lets anybody who knows a topic's name overwrite its retained value, although members drop
// the result. After a removal, a Client therefore watches up to 64 clear names under which it has retained
// up to 64 KiB since it started, and restores those values while it is online. Use a log for state that
// must last without its author.
//
// Blinded names change with each epoch. Subscriptions move to the new names after a
// [Publication] with Gap set, but retained values have to be published again. Each Client
// clears the values that it retained under the old names: the owner or admin before it starts the
// epoch, a member when it gets the new key, and both again at startup until the relay
// confirms. So the values of an offline member remain until it returns, and those of a removed
// member remain indefinitely. A Client tracks its latest 1,024 retained names per Group, and
// does not clear older ones.
//
// Without Config.Store, a Group that is not hosted lasts only as long as the Client. After a restart, such a
// member accepts the first key from the owner that arrives. It cannot detect an old key
// replayed by the relay, and writes with that until a newer one arrives.
//
// All methods are safe for concurrent use.
type Group struct {
	sharedParts

	parts *groupParts
	name  groupdriver.Name

	client *Client // client is kept for GroupTopics.

	acceptsLoss bool // see AcceptingLoss
}

// NewGroup creates a group with the Client as its owner and only member.
func (c *Client) NewGroup(ctx context.Context) (*Group, error) { return c.newGroup(ctx, randomID()) }

func (c *Client) newGroup(ctx context.Context, id crypto.GroupID) (*Group, error) {
	g := c.Group(c.cfg.Identity.Public(), id)
	if err := g.change(ctx, groups.Create); err != nil {
		return nil, err
	}
	return g, nil
}

// Group returns a handle for the group with the given owner and ID. Its key need not have
// arrived yet (see [Group.Epoch]). Config.AcceptGroup decides which groups the Client joins.
func (c *Client) Group(owner crypto.PublicKey, id crypto.GroupID) *Group {
	return &Group{sharedParts: c.sharedParts, parts: c.groups, name: groupdriver.Name{Owner: owner, ID: id}, client: c}
}

// Groups returns the groups that the Client owns or has joined, ordered by owner and ID.
func (c *Client) Groups() (all []*Group) {
	names, _ := c.groups.table.Names()
	for _, n := range names {
		if c.groups.table.Get(n).IsJoined() {
			all = append(all, c.Group(n.Owner, n.ID))
		}
	}
	return all
}

// JoinedGroups yields the groups that the Client has, and then each that it creates or joins, as soon as it
// has the key. A group comes again if the Client has been removed and added again. The loop's body may take as
// long as it likes. The sequence ends with the error of ctx or of the Client.
func (c *Client) JoinedGroups(ctx context.Context) iter.Seq2[*Group, error] {
	return func(yield func(*Group, error) bool) {
		yielded := make(map[groupdriver.Name]int) // the membership
		for {
			names, changed := c.groups.table.Names()
			for _, n := range names {
				if v := c.groups.table.Get(n); v.HasKey() && yielded[n] != v.Membership {
					if yielded[n] = v.Membership; !yield(c.Group(n.Owner, n.ID), nil) {
						return
					}
				}
			}
			select {
			case <-changed:
				continue
			case <-ctx.Done():
			case <-c.life.Done():
			}
			yield(nil, cmp.Or(ctx.Err(), c.Err()))
			return
		}
	}
}

// ID returns the group's ID, which is unique among the groups of its owner.
func (g *Group) ID() crypto.GroupID { return g.name.ID }

// Owner returns the public key of the group's owner.
func (g *Group) Owner() crypto.PublicKey { return g.name.Owner }

// Epoch returns the number of the current epoch, or zero if the Client has no key. Numbers
// increase, but are not consecutive. The channel is closed at the next change to any of the
// Client's groups. After a new epoch, publish values retained under blinded names again;
// subscriptions continue by themselves.
func (g *Group) Epoch() (uint32, <-chan struct{}) {
	v, changed := g.parts.table.Watch(g.name)
	return v.KeyEpoch(), changed
}

// Err returns nil if the Client can use the group, even if only as a reader. Otherwise it returns [ErrRemoved], [ErrNoGroupKey],
// or an error that says what the owner or an admin has to repair, which they do when they connect. The
// channel of [Group.Epoch] is closed when the result changes.
//
// It returns a [*MovedError] once a log or a change has met the group's move on the current connection.
func (g *Group) Err() error {
	v := g.parts.table.Get(g.name)
	return cmp.Or(v.Moved, v.Err)
}

// Members returns the members other than the owner. A client other than the owner knows them only once the roster has
// arrived, and not at all if the group has over 256 members.
func (g *Group) Members() []crypto.PublicKey {
	s := g.parts.table.Get(g.name).State
	if s == nil {
		return nil
	} else if s.Roster == nil {
		return slices.Clone(s.Members)
	}
	return slices.DeleteFunc(slices.Clone(s.Members), func(k crypto.PublicKey) bool { return !s.Has(k) })
}

// Admins returns the members that may add and remove others, in ascending order. The owner is not listed.
func (g *Group) Admins() []crypto.PublicKey {
	return slices.Clone(g.parts.table.Get(g.name).Admins())
}

// SetAdmins replaces the list of admins, who must be members. Only the owner may call it. A group with
// admins is hosted (see [Group]). Dismissing an admin starts a new epoch, and ends that admin's links. It returns errors as
// Add does.
func (g *Group) SetAdmins(ctx context.Context, admins ...crypto.PublicKey) error {
	return g.change(ctx, groups.SetAdmins, admins...)
}

// Add adds members and sends them the current key, which opens the group's logs but not publications of earlier
// epochs. The owner and the admins may call it. Adding a member that may have left the group starts a new epoch.
// Adding any other member again only repeats its invitation.
//
// It returns ErrNotOwner, ErrNoGroupKey (see [Group.AcceptingLoss]), an error for an invalid key, or an error of Config.Store.
//
// A hosted group's change has succeeded once the relay has accepted it, since members who cannot be told learn of it there.
// It fails if the relay refuses the roster ([*RefusedError]), keeps no rosters or is not the group's. If ctx ends the wait
// for that relay, the change may still take effect.
//
// For any other group, the error can also wrap those of [Client.Send] with NoWait, including that of a handler whose recipient
// is too slow. It then says that the change has been made. The sending is retried later, or at once by [Group.Share].
func (g *Group) Add(ctx context.Context, members ...crypto.PublicKey) error {
	for _, m := range members {
		if err := m.Check(); err != nil {
			return err
		}
	}
	return g.change(ctx, groups.Add, members...)
}

func (g *Group) change(ctx context.Context, op groups.Op, keys ...crypto.PublicKey) error {
	return g.parts.driver.Call(ctx, g.name, g.call(op, keys))
}

func (g *Group) call(op groups.Op, keys []crypto.PublicKey) groups.Call {
	return groups.Call{Op: op, Keys: keys, AcceptsLoss: g.acceptsLoss}
}

// AcceptingLoss returns a handle for the same group whose changes go ahead even if the Client lacks the current key.
// A new device lacks the key if the roster has no copy for the device's lasting card and no other member is online. A
// change without the key starts a new epoch. The entries whose keys the Client lacks then become permanently
// unreadable for the Client and for all later members.
//
// On any other handle, a change of a hosted group waits 10 s for another member to supply the key, and then fails
// with an error that wraps [ErrNoGroupKey]. A secondary Client cannot be given the key, and fails at once.
func (g *Group) AcceptingLoss() *Group {
	accepting := *g
	accepting.acceptsLoss = true
	return &accepting
}

// Remove removes members, starts a new epoch, and sends its key to the remaining members. It
// first clears any values that this Client retained under blinded names (see [Group]). That
// needs a connection and the relay's receipts, and meanwhile blocks calls of GroupTopics.Publish
// with Retain. Only the owner can remove an admin.
//
// It returns errors as Add does. If ctx is done or the Client ends during the clearing,
// members and epoch are unchanged, and Remove can be called again. If the relay refuses to
// clear a value, the epoch starts anyway and the error wraps a [*RefusedError].
func (g *Group) Remove(ctx context.Context, members ...crypto.PublicKey) error {
	return g.parts.topics.Remove(ctx, g.name, g.call(groups.Remove, members))
}

// Share sends the current key to all members, including those that already have it. It returns errors
// as Add does.
func (g *Group) Share(ctx context.Context) error { return g.change(ctx, groups.Share) }

// Move makes the relay to which the Client is connected the group's host. Use it if the former one is gone,
// or has lost its identity. Only the owner may call it. Members follow when they connect there. Logs are not
// copied, and admins' changes that the owner has not heard of are lost. It returns errors as Add does.
//
// The Client must know the group, so give it the Config.Store that was used at the former relay.
// If the former relay is still running, call [Group.AnnounceMove] next. At a relay that holds such a move, Move lifts it.
//
// A private relay does not admit the guests of the former one. Give them a new link, from [Group.NewLink].
func (g *Group) Move(ctx context.Context) error {
	return g.parts.driver.Move(ctx, g.name, g.call(groups.Move, nil))
}

// Leave forgets the group's keys, and asks the owner and the admins to remove the Client. The first of
// them to be online does so, but only the owner removes an admin. An owner whose client keeps no rosters
// ignores the request. The owner can leave only when no other member is left, which ends the group for good.
//
// Leave also refuses an invitation for good, for example from within Config.AcceptGroup; only the owner is told.
// The error is ErrNoGroupKey if the Client has neither the group nor an invitation, or needs a connection to find one.
//
// All devices of the identity leave a hosted group together, and none is asked about it until the key is added again.
func (g *Group) Leave(ctx context.Context) error { return g.change(ctx, groups.Leave) }

// reading returns an option that makes a subscription or room accept only what is sealed for the group. A room then
// also seals what it sends.
func (g *Group) reading(n Names) SubscribeOption {
	return func(o *subscribeOptions) { o.sealer = g.sealer(n) }
}

// writing returns an option that seals a publication for the group.
func (g *Group) writing(n Names) SendOption {
	return func(o *sendOptions) { o.sealer = g.sealer(n) }
}

func (g *Group) sealer(n Names) *grouptopics.Sealer {
	return g.parts.topics.Sealer(g.name, grouptopics.Names(n))
}
