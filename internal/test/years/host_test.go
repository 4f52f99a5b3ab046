//go:build long || medium

package years

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pushcount"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
)

// A host is the machine of a relay. It has a disk store, on a file system in memory. But Pebble wakes ten times a second, so in
// a life with uptime it has a memoryStore instead, of which there are no backups.
type host struct {
	volume
	world     *world
	name      string
	identity  *crypto.Identity
	isPrivate bool
	fs        vfs.FS
	pushes    atomic.Int64

	backup   *volume // the latest, or nil
	backups  int
	restored time.Time

	lastLogin time.Time // of anybody

	inMemory *memoryStore              // may be nil
	db       *disk.DB                  // if inMemory is nil
	node     atomic.Pointer[node.Node] // nil while the relay is down
}

// A volume is what a relay has stored.
type volume struct {
	memory
	dir    string
	files  *fileStore
	copied time.Time
}

func newHost(w *world, name string, isPrivate bool) *host {
	h := &host{
		volume: volume{dir: "data", files: new(fileStore)},
		world:  w, name: name, identity: testenv.NumberedIdentity(name[0]), isPrivate: isPrivate, fs: vfs.NewMem(),
	}
	if w.uptime > 0 {
		h.inMemory = &memoryStore{inbox.NewMemory(nil), newListedState()}
	}
	return h
}

func (h *host) String() string { return h.name }

func (h *host) url() string { return "wss://" + h.name + ".example" }

func (h *host) other() *host {
	if h == h.world.home {
		return h.world.abroad
	}
	return h.world.home
}

func (h *host) openStore() node.Store {
	if h.inMemory != nil {
		return h.inMemory
	}
	var err error
	h.db, err = disk.Open(h.dir, &disk.Options{FS: h.fs})
	h.world.must("open the store", err)
	return h.db
}

// start does nothing if the relay is running.
func (h *host) start() {
	if h.node.Load() != nil {
		return
	}
	w := h.world
	config := node.Config{
		Identity: h.identity, Store: h.openStore(), Files: h.files, Push: pushcount.New(w.t, h.identity, &h.pushes),
		Logger: warningLogger(func(line string) { w.check(false, "relay %v warns: %s", h, line) }),
	}
	if w.lifetimes != defaultLifetimes {
		config.Limits.LogTTL = w.lifetimes.post
		config.Limits.FileTTL = w.lifetimes.file
		config.Limits.Dialects = map[string]relay.DialectLimits{"brep": {InboxTTL: w.lifetimes.letter}}
	}
	if h.isPrivate {
		config.Access = newFamilyAccess(w.people)
		config.Guests = true
	}
	n, err := node.New(config)
	w.must("start the relay", err)
	h.node.Store(n)
}

// tidyUp runs the relay until it has erased what has expired.
func (h *host) tidyUp() {
	h.start()
	conn, err := h.dial(h.world.ctx()) // the first connection starts the periodic work
	h.world.must("connect", err)
	_ = conn.Close(transport.CloseNormal, "")
	time.Sleep(time.Hour + 2*time.Minute)
}

func (h *host) stop() {
	if n := h.node.Swap(nil); n != nil {
		h.world.must("stop the relay", n.Shutdown(h.world.ctx()))
	}
	if h.db != nil {
		h.world.must("close the store", h.db.Close())
		h.db = nil
	}
}

func (h *host) dial(ctx context.Context) (transport.Conn, error) {
	n := h.node.Load()
	if n == nil {
		return nil, net.ErrClosed
	}
	return n.Dialer("brep")(ctx)
}

// resume starts the relay, and waits for its clients to reconnect.
func (h *host) resume() {
	h.start()
	time.Sleep(time.Minute)
}

func (w *world) pickHost() *host { return pick(w, w.home, w.group.current().at) }

func (w *world) restartRelay() {
	h := w.pickHost()
	w.note("relay %v restarts", h)
	h.stop()
	h.resume()
}

func (w *world) backUpRelay() {
	h := w.pickHost()
	if h.inMemory != nil {
		return
	}
	w.note("relay %v is backed up", h)
	w.collectLetters()
	h.start()
	h.backups++
	h.backup = &volume{
		memory: h.memory, dir: fmt.Sprint("backup", h.backups), files: h.files.clone(w), copied: time.Now(),
	}
	w.must("back up", h.db.Backup(w.ctx(), h.backup.dir))
}

// restoreRelay also applies the documented losses of a restore to the model.
func (w *world) restoreRelay() {
	h := w.pickHost()
	if h.backup == nil {
		return
	}
	w.note("relay %v is restored from its backup", h)
	w.collectLetters()
	for _, p := range w.people {
		if h.accounts[p.index].isGuest && !h.backup.accounts[p.index].isGuest {
			w.note("%v is no guest any more, and gets a token", p)
			p.disconnect()
			p.token = familyToken
		}
		restored := &h.backup.accounts[p.index] // contacts go on using a card that the relay has lost
		restored.cardOf = cmp.Or(restored.cardOf, h.accounts[p.index].cardOf)
	}
	h.stop()
	h.volume = *h.backup
	h.backup = nil
	h.restored = time.Now()
	for _, m := range w.messages {
		if m.at == h && m.outcome == confirmed && m.sent.After(h.copied) {
			m.outcome = unknown
		}
	}
	h.resume()
}

const familyToken = "family"

// linkingIdentity is that of a new device until it is linked. It is fixed, so that it can be an allowed recipient.
var linkingIdentity = testenv.NumberedIdentity(200)

// familyAccess admits the holders of familyToken, and their guests. They may write only to one another.
type familyAccess struct{ family *relay.RecipientPermissions }

func newFamilyAccess(people []*person) familyAccess {
	family := &relay.RecipientPermissions{Keys: [][32]byte{linkingIdentity.Public()}}
	for _, p := range people {
		family.Keys = append(family.Keys, p.key())
	}
	return familyAccess{family}
}

func (a familyAccess) Authenticate(ctx context.Context, c relay.Credentials) (relay.Permit, error) {
	return a.AuthenticateSponsor(ctx, c.Token)
}

func (a familyAccess) AuthenticateSponsor(_ context.Context, token string) (relay.Permit, error) {
	if token != familyToken {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeNotAuthenticated}
	}
	return relay.Permit{Subject: token, Sponsor: token, Recipients: a.family}, nil
}

func (familyAccess) CheckPush(context.Context, relay.PushInfo) error { return nil }
