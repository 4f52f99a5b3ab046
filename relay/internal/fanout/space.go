package fanout

import (
	"hash/maphash"
	"sync"

	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A space holds the subscriptions and retained values of one realm.
type space struct {
	realm  msg.Realm
	tree   *pubsub.Tree[*Member]
	values *pubsub.Retained[*value]
	seed   maphash.Seed
	locks  [shards]sync.Mutex
	scans  *sync.Mutex // shared by all spaces; see scan
}

// topicLock returns the lock that orders the publications to a topic with a retained value.
func (sp *space) topicLock(topic string) *sync.Mutex {
	return &sp.locks[maphash.String(sp.seed, topic)%shards]
}

// scanBatch is how many retained topics are examined at a time.
const scanBatch = 64

// scan examines a batch of retained topics, starting at from. It appends those that match filter to
// topics, and returns the position to resume at, or "" at the end. Scans can be expensive, so a
// mutex limits all sessions together to one processor.
func (sp *space) scan(topics []string, filter, from string) (_ []string, next string) {
	sp.scans.Lock()
	defer sp.scans.Unlock()
	return sp.values.Topics(topics, filter, from, scanBatch)
}

// spaces creates the space of a realm on first use. It is safe for concurrent use.
type spaces struct {
	byRealm sync.Map
	scans   sync.Mutex
}

func (s *spaces) get(realm msg.Realm) *space {
	sp, ok := s.byRealm.Load(realm)
	if !ok {
		sp, _ = s.byRealm.LoadOrStore(realm, &space{
			realm: realm, tree: pubsub.NewTree[*Member](), values: pubsub.NewRetained[*value](),
			seed: maphash.MakeSeed(), scans: &s.scans,
		})
	}
	return sp.(*space)
}
