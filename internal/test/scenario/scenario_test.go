//go:build long || medium

package scenario

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"iter"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/transporttest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestTransportConforms(t *testing.T) {
	t.Parallel()
	traits := transporttest.Traits{NoKinds: true, NoCodes: true, NoSkip: true}
	transporttest.Run(t, traits, func(*testing.T) (a, b transport.Conn) { return newConns() })
}

// onDisk returns a Store.Open for a disk store behind a wrapper.
func onDisk(t *testing.T, wrap func(*disk.DB) node.Store) func(*testing.T) (node.Store, func() error) {
	dir := t.TempDir()
	return func(t *testing.T) (node.Store, func() error) {
		db, err := disk.Open(dir, &disk.Options{Logger: quiet})
		require.NoError(t, err)
		return wrap(db), db.Close
	}
}

// withInbox is a disk store with another inbox.
type withInbox struct {
	*disk.DB
	inbox inbox.Store
}

func (s withInbox) Inbox() inbox.Store { return s.inbox }

// parts is a node.Store without optional methods.
type parts struct {
	inbox inbox.Store
	state inbox.State
}

func (p parts) Inbox() inbox.Store { return p.inbox }
func (p parts) State() inbox.State { return p.state }

func TestCountedDiskStore(t *testing.T) {
	t.Parallel()
	var seen sync.Map
	hooks := inbox.Hooks{Observe: func(_ context.Context, c inbox.Call) { seen.Store(c.Method, true) }}
	Run(t, Store{Open: onDisk(t, func(db *disk.DB) node.Store { return withInbox{db, inbox.Wrap(db.Inbox(), hooks)} })})
	for _, method := range []string{"Put", "Entries", "PageBefore", "PutAndReplace"} {
		_, ok := seen.Load(method)
		require.True(t, ok, method)
	}
}

func encryption(t *testing.T) inbox.Hooks {
	block, err := aes.NewCipher(make([]byte, 32))
	require.NoError(t, err)
	aead, err := cipher.NewGCMWithRandomNonce(block)
	require.NoError(t, err)
	return inbox.Hooks{
		Encode: func(to inbox.Address, data []byte) []byte { return aead.Seal(nil, nil, data, []byte(to.Name)) },
		Decode: func(to inbox.Address, data []byte) ([]byte, error) { return aead.Open(nil, nil, data, []byte(to.Name)) },
	}
}

// Whatever had bypassed Encode would fail to decode in the scenario's last reading.
func TestEncryptedDiskStore(t *testing.T) {
	t.Parallel()
	Run(t, Store{Open: onDisk(t, func(db *disk.DB) node.Store { return withInbox{db, inbox.Wrap(db.Inbox(), encryption(t))} })})
}

func TestBasicStore(t *testing.T) {
	t.Parallel()
	basic := func(db *disk.DB) node.Store {
		return parts{struct{ inbox.Store }{db.Inbox()}, struct{ inbox.State }{db.State()}}
	}
	Run(t, Store{Open: onDisk(t, basic), DeletionError: "inbox.Rewriter"})
}

// A forgetfulWrapper encrypts in Put and Entries, and inherits the optional methods of its store.
type forgetfulWrapper struct {
	*inbox.Memory
	encrypted inbox.Store
}

func (w forgetfulWrapper) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	w.encrypted.Put(ctx, e, q, done)
}

func (w forgetfulWrapper) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return w.encrypted.Entries(ctx, to, from)
}

func (forgetfulWrapper) Durable() bool { return true } // the memory outlasts the scenario's restarts

func TestInheritedMethodsDoNotBypassAWrapper(t *testing.T) {
	t.Parallel()
	memory := inbox.NewMemory(nil)
	store := parts{forgetfulWrapper{memory, inbox.Wrap(memory, encryption(t))}, struct{ inbox.State }{inbox.NewMemoryState(nil)}}
	open := func(*testing.T) (node.Store, func() error) { return store, func() error { return nil } }
	Run(t, Store{Open: open, DeletionError: "inbox.Wrap"})
}
