package policy

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/relay"
)

// A KeyFile is a set of Ed25519 keys that is read from a file: one key a line, as
// 64 hex digits in either case. Empty lines are skipped, and so is everything from a
// "#" to the end of its line. A file without keys lets nobody in.
//
// All files of keys and tokens together may take a third of the process's memory
// limit. A file that would take more is an error.
//
// All methods may be called concurrently. None starts a goroutine.
type KeyFile struct {
	path string
	keys atomic.Pointer[keySet]

	// reload is held while the file is read, so that who reads last also stores
	// last. Nobody who logs in waits for it.
	reload sync.Mutex
	seen   os.FileInfo // of the last attempt to read; nil: there was no file
	memory *memlimit.List
}

// OpenKeyFile reads the keys in the file at path. The error names the file and,
// of a line that is no key, the number: never what stands there, which may be a
// secret that came into the wrong file.
func OpenKeyFile(path string) (*KeyFile, error) {
	f := &KeyFile{path: path, memory: memlimit.NewList(keyBytes)}
	f.keys.Store(new(keySet))
	if _, err := f.Reload(); err != nil {
		return nil, err
	}
	return f, nil
}

// Policy returns a policy that lets only the holders of the listed keys log in. Any other address is refused with
// relay.CodeDenied, and gets no pushes. A login with brep's handshake v1 is refused too, because another relay may
// have passed it on; package access can admit these logins. The policy follows the file whenever the file is read
// again. Sessions that have already logged in stay; see Reload.
func (f *KeyFile) Policy() relay.Policy {
	return allow(func() keySet { return *f.keys.Load() })
}

// Known says whether k is in the file: a contact list for the mailbox dialect.
func (f *KeyFile) Known(_ context.Context, k crypto.PublicKey) (bool, error) {
	_, ok := (*f.keys.Load())[k]
	return ok, nil
}

// Reload reads the file again, and returns the keys that are not allowed any
// more, in no order, for the program to end their sessions (relay.Server.Kick). A
// login that is under way at that moment may still pass, so revocation that has
// to be certain kicks once more after relay.Limits.HookTimeout. On an error,
// which is as that of [OpenKeyFile], the old set stays.
func (f *KeyFile) Reload() (removed []crypto.PublicKey, err error) {
	f.reload.Lock()
	defer f.reload.Unlock()
	f.seen = look(f.path)
	set := make(keySet)
	err = f.memory.Replace(func(reserve func() error) error {
		return input.ScanFile(f.path, maxKeyFile, func(line input.Line) error {
			if err := reserve(); err != nil {
				return err
			}
			return set.addLine(line)
		})
	})
	if err != nil {
		return nil, fmt.Errorf("policy: %w", err)
	}
	return f.keys.Swap(&set).without(set), nil
}

// without returns the keys of s that are not in other. It counts them first, because a growing slice
// would take several times their memory while both sets are there.
func (s keySet) without(other keySet) []crypto.PublicKey {
	count := 0
	for k := range s {
		if _, found := other[k]; !found {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	keys := make([]crypto.PublicKey, 0, count)
	for k := range s {
		if _, found := other[k]; !found {
			keys = append(keys, k)
		}
	}
	return keys
}

const (
	// maxKeyFile is the size limit in bytes, enough for several million keys.
	maxKeyFile = 512 << 20

	// keyBytes is the measured memory of a key in a keySet that has just grown. In a full one, it is 50.
	keyBytes = 85
)

// watchInterval is the time between two looks at a file that is watched.
const watchInterval = time.Second

// Watch looks at the file every second until ctx ends, and reloads it once it has
// changed and stayed the same for a second: a file that is being written is left
// alone. It calls changed, on this goroutine, with the results of each Reload.
//
// A change is one of the file's identity, size, mode or time of modification.
func (f *KeyFile) Watch(ctx context.Context, changed func(removed []crypto.PublicKey, err error)) {
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	last := look(f.path)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := look(f.path)
		if same(now, last) && !same(now, f.lastSeen()) {
			changed(f.Reload())
		}
		last = now
	}
}

func (f *KeyFile) lastSeen() os.FileInfo {
	f.reload.Lock()
	defer f.reload.Unlock()
	return f.seen
}

// look returns what tells a changed file; nil when there is none to be seen.
func look(path string) os.FileInfo {
	info, err := os.Stat(path)
	if err != nil {
		return nil
	}
	return info
}

func same(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.Mode() == b.Mode() && a.ModTime().Equal(b.ModTime())
}

func (s keySet) addLine(line input.Line) error {
	field, _, _ := strings.Cut(line.Text, "#")
	k, err := input.Key(strings.TrimRight(input.Trim(field), ",;"))
	if err != nil {
		return fmt.Errorf("line %d: %w; write one key per line, and start names or comments with #", line.Number, err)
	}
	s[k] = struct{}{}
	return nil
}
