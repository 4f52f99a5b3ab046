package statedir

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client/state"
)

// outboxPrefix and an identity's key name the bucket of its outbox in earlier releases. Further processes
// added "/1", "/2" and so on. The keys are increasing 64-bit numbers.
const outboxPrefix = "client/outbox/"

// putsAtOnce is how many values are written concurrently, so that they share an fsync.
const putsAtOnce = 512

// A content holds the items of each bucket, in order.
type content map[string][]inbox.Item

// convert stages a copy of the old store, and writes the marker. The caller holds the turn lock.
func convert(ctx context.Context, dir string) error {
	if err := checkUnused(dir); err != nil {
		return err
	}
	// It stays open until the marker is written, because the first two releases know only its lock.
	old, err := disk.Open(dir, &disk.Options{Existing: true})
	if err != nil {
		return err
	}
	defer old.Close() // nothing has been changed
	if exists(dir, storeName) {
		return fmt.Errorf("%s has the state of an earlier version of sotto (%s and %s) and that of this one (%s), "+
			"as if a backup had been copied over it; move one of the two away", dir, markerName, databaseName, storeName)
	}
	if err := stage(ctx, old, filepath.Join(dir, stagedName)); err != nil {
		return fmt.Errorf("cannot convert %s from an earlier version of sotto, so it is left as it was: %w", dir, err)
	}
	return writeMarker(dir)
}

// checkUnused fails if a process of the third or fourth release is running. Such a process has the store open
// only now and then, but always holds the lock of its outbox, which it has taken during a turn.
func checkUnused(dir string) error {
	for number := 0; ; number++ {
		name := fmt.Sprintf("outbox-%d.lock", number)
		if !exists(dir, name) {
			return nil
		}
		lock := filelock.New(filepath.Join(dir, name))
		unused, err := lock.TryLock()
		if err != nil {
			return err
		}
		if !unused {
			return fmt.Errorf("an earlier version of sotto is still using %s; end that process and try again", dir)
		}
		if err := lock.Unlock(); err != nil {
			return err
		}
	}
}

// stage copies the old store to a new one in the folder staged.
func stage(ctx context.Context, old *disk.DB, staged string) error {
	c := make(content)
	refuse := func(*inbox.Entry, bool) error { return errors.New("it holds the messages of a relay; move it away") }
	err := old.Export(ctx, refuse, func(bucket string, item inbox.Item) error {
		c[bucket] = append(c[bucket], item)
		return nil
	})
	if err != nil {
		return err
	}
	c.mergeOutboxes()
	if err := os.RemoveAll(staged); err != nil { // from an attempt after which the old store may have changed
		return err
	}
	if ownsDatabase(filepath.Dir(staged)) { // otherwise a copy that root makes stays its own
		if err := files.MakeDir(staged); err != nil {
			return err
		}
	}
	if err := c.write(ctx, staged); err != nil {
		return err
	}
	return c.verify(ctx, staged)
}

// ownsDatabase reports whether the old store in dir belongs to the owner of dir, and is not a link to somebody else's.
func ownsDatabase(dir string) bool {
	outer, outerErr := os.Stat(dir)
	inner, innerErr := os.Stat(filepath.Join(dir, databaseName))
	return outerErr == nil && innerErr == nil && files.SameOwner(outer, inner)
}

// mergeOutboxes appends the numbered outboxes to the first one. A message can be in two, if a process was
// killed while it moved it.
func (c content) mergeOutboxes() {
	for _, bucket := range slices.Sorted(maps.Keys(c)) {
		rest, isOutbox := strings.CutPrefix(bucket, outboxPrefix)
		identity, _, isNumbered := strings.Cut(rest, "/")
		if !isOutbox || !isNumbered {
			continue
		}
		first := outboxPrefix + identity
		var last uint64
		present := make(map[string]bool)
		for _, item := range c[first] {
			present[string(item.Value)] = true
			if len(item.Key) == 8 {
				last = binary.BigEndian.Uint64([]byte(item.Key))
			}
		}
		for _, item := range c[bucket] {
			if !present[string(item.Value)] {
				last++
				c[first] = append(c[first], inbox.Item{Key: string(binary.BigEndian.AppendUint64(nil, last)), Value: item.Value})
			}
		}
		slices.SortFunc(c[first], func(a, b inbox.Item) int { return strings.Compare(a.Key, b.Key) })
		delete(c, bucket)
	}
}

func (c content) write(ctx context.Context, dir string) (err error) {
	s, err := state.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for bucket, all := range c {
		for items := range slices.Chunk(all, putsAtOnce) {
			errs := make([]error, len(items))
			var writing sync.WaitGroup
			for i, item := range items {
				writing.Go(func() { errs[i] = s.Put(ctx, bucket, item.Key, item.Value) })
			}
			writing.Wait()
			if err := cmp.Or(errs...); err != nil {
				return err
			}
		}
	}
	return nil
}

// verify reads the store in dir anew, and compares it with c.
func (c content) verify(ctx context.Context, dir string) (err error) {
	s, err := state.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for bucket, want := range c {
		var got []inbox.Item
		for item, err := range s.Range(ctx, bucket, "") {
			if err != nil {
				return err
			}
			got = append(got, item)
		}
		if !slices.EqualFunc(got, want, func(a, b inbox.Item) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }) {
			return errors.New("the copy differs from what was written; check the disk")
		}
	}
	return nil
}
