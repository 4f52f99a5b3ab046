package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Old keys of a group open what was published before the latest, and retained since.
const (
	groupKeys    = 8                 // of a group, with the latest
	groupKeyTime = e2ee.KeyRetention // after there was another
)

// maxSharing is to how many members a key is sent at a time. Who sends to one whose card
// has to be waited for holds up nobody else.
const maxSharing = 64

// Errors of group operations.
var (
	// ErrNoGroupKey means that the Client has no key for the group, or for the epoch.
	ErrNoGroupKey = errors.New("client: no key for this group; its owner has to add you")

	// ErrNotOwner means that the operation is reserved for the group's owner.
	ErrNotOwner = errors.New("client: only the owner of a group can change it")

	errUnsealed     = errors.New("client: the publication is not sealed for this group")
	errGroupUnasked = errors.New("client: received a key for a group that Config.Groups does not accept")
	errGroupKey     = errors.New("client: received an invalid or outdated group key")
)

// Names selects how much of a topic's name is hidden from relays
// (spec native.md, "Blinded topics"). Room names are never hidden.
type Names uint8

const (
	NamesClear   Names = iota // relays see the name
	NamesBlinded              // they see which topics share a prefix; wildcards only as the last level
	NamesFlat                 // they see which levels are equal; + is allowed at any level
)

// A groupName is one of all groups: ids are for one owner only.
type groupName struct {
	owner crypto.PublicKey
	id    crypto.GroupID
}

// A groupState is what is known of a group. It is never modified once it is in groups.all.
type groupState store.Group

func (s *groupState) latest() *crypto.GroupKey { return s.Keys[len(s.Keys)-1].GroupKey }

// with returns a state with a newer key, and without those that are too old or many.
func (s *groupState) with(k *crypto.GroupKey, now time.Time) *groupState {
	next := &groupState{Members: s.Members, Retained: s.Retained}
	for _, old := range append(slices.Clone(s.Keys), store.GroupKey{GroupKey: k}) {
		if old.Replaced.IsZero() {
			old.Replaced = now
		}
		if now.Sub(old.Replaced) < groupKeyTime {
			next.Keys = append(next.Keys, old)
		}
	}
	next.Keys = next.Keys[max(0, len(next.Keys)-groupKeys):]
	next.Keys[len(next.Keys)-1].Replaced = time.Time{}
	return next
}

// groups are those that the Client has keys of.
type groups struct {
	stored  *store.Groups
	turn    chan struct{} // with room for one: taken by who changes them, and waits for no relay
	naming  chan struct{} // with room for one: see hold
	rekeyed func()        // called when a group has another latest key; blinded names are others

	mu      sync.Mutex
	all     map[groupName]*groupState // states are replaced, never changed
	changed chan struct{}             // closed when one is
}

func openGroups(ctx context.Context, stored *store.Groups, rekeyed func()) (*groups, error) {
	g := &groups{
		stored: stored, turn: make(chan struct{}, 1), naming: make(chan struct{}, 1), rekeyed: rekeyed,
		all: make(map[groupName]*groupState), changed: make(chan struct{}),
	}
	err := stored.Load(ctx, func(owner crypto.PublicKey, id crypto.GroupID, s *store.Group) {
		g.all[groupName{owner, id}] = (*groupState)(s)
	})
	return g, err
}

// get returns a group, nil if there is none, and what is closed when one changes.
func (g *groups) get(n groupName) (*groupState, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all[n], g.changed
}

// change stores what f makes of a group, nil if there is none yet, and then has it so.
// Nil and no error: nothing changes.
func (g *groups) change(ctx context.Context, n groupName, f func(*groupState) (*groupState, error)) error {
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	before, _ := g.get(n)
	after, err := f(before)
	if err != nil || after == nil {
		return err
	}
	if err := g.stored.Put(ctx, n.owner, n.id, (*store.Group)(after)); err != nil {
		return err
	}
	g.set(n, after)
	if before == nil || before.latest() != after.latest() {
		g.rekeyed()
	}
	return nil
}

func (g *groups) set(n groupName, s *groupState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.all[n] = s
	close(g.changed)
	g.changed = make(chan struct{})
}

// A Group is a set of identities that share a secret key, which its owner distributes. The key
// encrypts publications to topics and rooms, and can blind topic names. The owner's list alone
// defines membership; the relay has no say. Every member can read and write, and
// Publication.From identifies the author.
//
// Removing a member starts a new epoch with a new key. The removed member can still read what
// others publish before they get that key. Publications under the keys of up to 7 earlier
// epochs are accepted for 15 days, so check Publication.From to exclude former members.
//
// Blinded names change with each epoch. Subscriptions move to the new names after a
// [Publication] with Gap set, but retained values have to be published again. Each Client
// clears the values that it retained under the old names: the owner before it starts the
// epoch, a member when it gets the new key, and both again at startup until the relay
// confirms. So the values of an offline member remain until it returns, and those of a removed
// member remain indefinitely. A Client tracks its latest 1,024 retained names per Group, and
// does not clear older ones.
//
// Without Config.Store, a Group lasts only as long as the Client. After a restart, such a
// member accepts the first key from the owner that arrives. It cannot detect an old key
// replayed by the relay, and writes with that until a newer one arrives.
//
// All methods are safe for concurrent use.
type Group struct {
	c    *Client
	name groupName
}

// NewGroup creates a group with the Client as its owner and only member.
func (c *Client) NewGroup(ctx context.Context) (*Group, error) {
	key, err := crypto.NewGroup()
	if err != nil {
		return nil, err
	}
	g := c.Group(c.cfg.Identity.Public(), key.ID())
	return g, c.groups.change(ctx, g.name, func(*groupState) (*groupState, error) {
		return new(groupState).with(key, time.Now()), nil
	})
}

// Group returns a handle for the group with the given owner and ID. Its key need not have
// arrived yet (see [Group.Epoch]). Keys are accepted only from the owner, subject to
// Config.Groups.
func (c *Client) Group(owner crypto.PublicKey, id crypto.GroupID) *Group {
	return &Group{c, groupName{owner, id}}
}

// ID returns the group's ID, which is unique among the groups of its owner.
func (g *Group) ID() crypto.GroupID { return g.name.id }

// Owner returns the public key of the group's owner.
func (g *Group) Owner() crypto.PublicKey { return g.name.owner }

// Epoch returns the number of the current epoch, or zero if no key has arrived. Numbers
// increase, but are not consecutive. The channel is closed at the next change to any of the
// Client's groups. After a new epoch, publish values retained under blinded names again;
// subscriptions continue by themselves.
func (g *Group) Epoch() (uint32, <-chan struct{}) {
	s, changed := g.c.groups.get(g.name)
	if s == nil {
		return 0, changed
	}
	return s.latest().Epoch(), changed
}

// Members returns the members other than the owner. It is empty unless the Client is the
// owner.
func (g *Group) Members() []crypto.PublicKey {
	s, _ := g.c.groups.get(g.name)
	if s == nil {
		return nil
	}
	return slices.Clone(s.Members)
}

// Add adds members and sends them the current key, which does not open publications of earlier
// epochs. It returns ErrNotOwner, an error for an invalid key, an error of Config.Store, or
// errors of [Client.Send] with NoWait. In the last case the members have been added, and
// [Group.Share] retries the sending.
func (g *Group) Add(ctx context.Context, members ...crypto.PublicKey) error {
	for _, m := range members {
		if err := m.Check(); err != nil {
			return err
		}
	}
	err := g.edit(ctx, func(s *groupState) (*groupState, error) {
		next := &groupState{Keys: s.Keys, Members: slices.Clone(s.Members), Retained: s.Retained}
		for _, m := range members {
			if m != g.name.owner && !slices.Contains(next.Members, m) {
				next.Members = append(next.Members, m)
			}
		}
		return next, nil
	})
	if err != nil {
		return err
	}
	return g.share(ctx, members)
}

// Remove removes members, starts a new epoch, and sends its key to the remaining members. It
// first clears any values that this Client retained under blinded names (see [Group]). That
// needs a connection and the relay's receipts, and meanwhile blocks calls of Publish with
// Retain and Writing.
//
// It returns errors as Add does. If ctx is done or the Client ends during the clearing,
// members and epoch are unchanged, and Remove can be called again. If the relay refuses to
// clear a value, the epoch starts anyway and the error wraps a [*RefusedError].
func (g *Group) Remove(ctx context.Context, members ...crypto.PublicKey) error {
	refused, err := g.rekey(ctx, members)
	if err != nil {
		return err
	}
	return errors.Join(refused, g.Share(ctx))
}

// Share sends the current key to all members, including those that already have it.
func (g *Group) Share(ctx context.Context) error { return g.share(ctx, g.Members()) }

func (g *Group) edit(ctx context.Context, f func(*groupState) (*groupState, error)) error {
	if g.name.owner != g.c.cfg.Identity.Public() {
		return ErrNotOwner
	}
	return g.c.groups.change(ctx, g.name, func(s *groupState) (*groupState, error) {
		if s == nil {
			return nil, ErrNoGroupKey
		}
		return f(s)
	})
}

func (g *Group) share(ctx context.Context, members []crypto.PublicKey) error {
	s, _ := g.c.groups.get(g.name)
	if s == nil || g.name.owner != g.c.cfg.Identity.Public() {
		return ErrNotOwner
	}
	var sending sync.WaitGroup
	places := make(chan struct{}, maxSharing)
	failed := make([]error, len(members))
	for i, m := range members {
		if m == g.name.owner || !slices.Contains(s.Members, m) {
			continue
		}
		places <- struct{}{}
		sending.Go(func() {
			_, failed[i] = g.c.Send(ctx, m, Content{Content: s.latest().Content()}, NoWait())
			<-places
		})
	}
	sending.Wait()
	return errors.Join(failed...)
}

// isGroupKey says whether a letter has a group's key, and is not for the application.
func isGroupKey(l *Letter) bool { return l.Type == crypto.GroupKeys }

// takeGroupKey takes a key from a group's owner.
func (c *Client) takeGroupKey(l *Letter) error {
	key, err := crypto.ParseGroupKey(l.Data)
	if err != nil || l.Protection != ProtectionSealed {
		return errGroupKey
	}
	ctx, cancel := context.WithTimeout(c.life, store.Timeout)
	defer cancel()
	name := groupName{l.From, key.ID()}
	return c.groups.change(ctx, name, func(s *groupState) (*groupState, error) {
		switch {
		case l.From == c.cfg.Identity.Public():
			return nil, errGroupKey // ours are made here
		case s == nil && (c.cfg.Groups == nil || !c.cfg.Groups(l.From, key.ID())):
			return nil, errGroupUnasked
		case s == nil:
			s = new(groupState)
		}
		if len(s.Keys) > 0 {
			switch latest := s.latest(); {
			case key.Equal(latest):
				return nil, nil
			case key.Epoch() <= latest.Epoch():
				return nil, errGroupKey
			}
		}
		return s.with(key, time.Now()), nil
	})
}

// Reading makes a subscription or room decrypt publications sealed for the group, and drop all
// others. In a room, it also seals what Room.Send sends. Empty publications to topics are
// passed through: anybody who knows a topic's name can clear its retained value that way, so
// check Publication.From.
func (g *Group) Reading(n Names) SubscribeOption {
	return func(o *subscribeOptions) { o.sealer = &groupSealer{g, n} }
}

// Writing seals a publication for the group. An empty publication to a topic is not sealed,
// because the relay has to recognize it to clear a retained value.
func (g *Group) Writing(n Names) SendOption {
	return func(o *sendOptions) { o.sealer = &groupSealer{g, n} }
}

// A groupSealer implements sealer for a group.
type groupSealer struct {
	group *Group
	names Names
}

func (s *groupSealer) key() (*crypto.GroupKey, error) {
	state, _ := s.group.c.groups.get(s.group.name)
	if state == nil {
		return nil, ErrNoGroupKey
	}
	return state.latest(), nil
}

func (s *groupSealer) name(k feedKey) (feedKey, error) {
	return s.blind(k, (*crypto.GroupKey).BlindFilter)
}

func (s *groupSealer) blind(k feedKey, as func(*crypto.GroupKey, string, bool) (string, error)) (feedKey, error) {
	key, err := s.key()
	if err != nil || s.names == NamesClear || k.as != frame.TypePublish {
		return k, err
	}
	k.name, err = as(key, k.name, s.names == NamesFlat)
	return k, err
}

func (s *groupSealer) seal(to feedKey, data []byte) (feedKey, []byte, error) {
	key, err := s.key()
	if err != nil {
		return to, nil, err
	}
	if to, err = s.blind(to, (*crypto.GroupKey).BlindTopic); err != nil || len(data) == 0 && to.as == frame.TypePublish {
		return to, nil, err
	}
	data, err = key.Seal(to.name, crypto.Content{Type: crypto.Raw, Data: data})
	return to, data, err
}

// open implements sealer. Who has published was verified.
func (s *groupSealer) open(p *Publication) error {
	if len(p.Data) == 0 {
		return nil
	}
	id, epoch, err := crypto.ParseGroupHead(p.Data)
	if err != nil {
		return err
	}
	state, _ := s.group.c.groups.get(s.group.name)
	if state == nil || id != s.group.name.id {
		return ErrNoGroupKey
	}
	now := time.Now()
	for _, k := range state.Keys {
		if k.Epoch() != epoch || !k.Replaced.IsZero() && now.Sub(k.Replaced) >= groupKeyTime {
			continue
		}
		c, err := k.Open(p.Topic, p.Data)
		if err != nil {
			return err
		}
		p.Data = c.Data
		return nil
	}
	return ErrNoGroupKey
}
