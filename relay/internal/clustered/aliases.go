package clustered

import (
	"cmp"
	"context"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Nodes that join find the aliases in the State. The key is the former name's realm (one byte) and
// the name. The value has the fields of a record: the new address, and the time of expiry in
// milliseconds since 1970.
const aliasBucket = "group-aliases-v1"

// sweepInterval is how often a node that moves groups deletes the expired aliases from the State.
const sweepInterval = time.Minute

// Aliases moves groups on all nodes. Moves are decided one at a time, under a lock, and take effect
// in the order of the bus, like the publications that they redirect.
type Aliases struct {
	*env

	swept time.Time // guarded by that lock
}

func newAliases(e *env, groups *Groups) *Aliases {
	as := &Aliases{env: e}
	e.bus.Handle(membership.KindMove, func(in *membership.Incoming) {
		from, to, grace := in.Address(), in.Address(), time.Duration(in.Uint())
		if mover, _ := in.Local.(*fanout.Member); in.OK() && from != to {
			e.Groups.ApplyMove(mover, from, to, grace)
			groups.moved(from, to)
		}
	})
	return as
}

func aliasKey(name msg.Address) string { return string([]byte{byte(name.Realm)}) + name.Name }

// Move is fanout.Groups.Move for all nodes.
func (as *Aliases) Move(s *Session, from, to msg.Address, grace time.Duration) (msg.Address, error) {
	ctx := context.Background()
	unlock, err := as.membership.Locks.Lock(ctx, aliasBucket)
	if err != nil {
		return to, err
	}
	defer unlock()
	if err := cmp.Or(as.sweep(ctx), as.bus.Sync()); err != nil { // all earlier moves have now been applied
		return to, err
	}
	resolved, needed, err := as.Groups.CheckMove(s.Member, from, to)
	if !needed {
		return resolved, err
	}
	value := membership.Body{}.Address(to).Uint(uint64(time.Now().Add(grace).UnixMilli()))
	as.bus.Publish(membership.Record{
		Kind: membership.KindMove, Body: membership.Body{}.Address(from).Address(to).Uint(uint64(grace)), Local: s.Member,
		Writes: []cluster.Write{
			{Bucket: aliasBucket, Key: aliasKey(from), Value: value},
			{Bucket: aliasBucket, Key: aliasKey(to), Delete: true},
		},
	})
	return to, as.bus.Sync()
}

// read returns the stored aliases, expired or not.
func (as *Aliases) read(ctx context.Context) (all []fanout.Alias, _ error) {
	for item, err := range as.Cluster.State().Range(ctx, aliasBucket, "") {
		if err != nil {
			return nil, as.membership.Check(err)
		}
		d := membership.NewDecoder(item.Value)
		if a := (fanout.Alias{To: d.Address(), Expires: time.UnixMilli(int64(d.Uint()))}); d.OK() && item.Key != "" {
			a.From = msg.Address{Realm: msg.Realm(item.Key[0]), Name: item.Key[1:]}
			all = append(all, a)
		}
	}
	return all, nil
}

func (as *Aliases) load(ctx context.Context) error {
	all, err := as.read(ctx)
	as.Groups.RestoreAliases(all)
	return err
}

// sweep deletes the expired aliases from the State, if that is due. The caller holds the lock.
func (as *Aliases) sweep(ctx context.Context) error {
	now := time.Now()
	if now.Sub(as.swept) < sweepInterval || expiry.InDoubt(as.Cluster.Inbox()) {
		return nil
	}
	as.swept = now
	all, err := as.read(ctx)
	for _, a := range all {
		if a.Expires.Before(now) {
			as.bus.Write(cluster.Write{Bucket: aliasBucket, Key: aliasKey(a.From), Delete: true, Lazy: true})
		}
	}
	return err
}
