// Package statedir opens the store in an identity's state directory, and converts the one of earlier releases.
//
// Those kept a store of package inbox/disk there. It is converted in four steps, each of which can be repeated
// after a crash:
//
//  1. Its values are copied to a new store in the folder "client.new", and are read back.
//  2. Its marker file is replaced by one that makes earlier releases refuse the directory. Until then the old
//     store counts, and they may still change it.
//  3. Its files are removed, since they hold keys that must be erased some day.
//  4. The new folder is renamed to "client".
//
// A new directory gets the same marker, or an earlier release would start a second store with other keys in it.
package statedir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client/state"
)

const (
	storeName  = "client"
	stagedName = "client.new"

	// These are the names that earlier releases use.
	markerName   = "STORE"
	databaseName = "db"
	turnLockName = "turn.lock"

	// marker has a version that inbox/disk will never reach, so every release asks for a newer program.
	marker = "sotto store\nversion 1000\nid 00000000000000000000000000000000\nstate ready\n"

	pollInterval = 2 * time.Millisecond
	maxWait      = time.Minute
)

// Open opens the store of the state directory dir, which it creates or converts if necessary.
func Open(ctx context.Context, dir string) (inbox.State, error) {
	// In this order: a conversion stages the new store before it writes the marker.
	if !hasMarker(dir) || exists(dir, stagedName) {
		if err := prepare(ctx, dir); err != nil {
			return nil, err
		}
	}
	if err := files.MakeDir(filepath.Join(dir, storeName)); err != nil { // state.Open would leave it to root
		return nil, err
	}
	s, err := state.Open(filepath.Join(dir, storeName))
	if err != nil {
		return nil, err
	}
	return s, nil
}

// prepare does the steps that are still missing, while other processes wait.
func prepare(ctx context.Context, dir string) error {
	if err := files.MakeDir(dir); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	turn := filelock.New(filepath.Join(dir, turnLockName))
	_, err := turn.TryLockContext(waiting, pollInterval)
	if err != nil && waiting.Err() != nil {
		return fmt.Errorf("another process has locked %s; resume or end it if it is suspended: %w", dir, err)
	} else if err != nil {
		return err
	}
	defer turn.Unlock()

	switch {
	case hasMarker(dir):
	case hasTruncatedMarker(dir) && exists(dir, storeName) && !exists(dir, databaseName):
		err = fmt.Errorf("%s is damaged; delete that file, which holds none of your data", filepath.Join(dir, markerName))
	case exists(dir, markerName) || exists(dir, databaseName):
		err = convert(ctx, dir)
	default:
		err = writeMarker(dir)
	}
	if err != nil || !exists(dir, stagedName) {
		return err
	}
	return install(dir)
}

// install removes the old store, and puts the staged one in its place.
func install(dir string) error {
	// The process that wrote the marker may have been killed before it synced the directory.
	if err := files.SyncDir(dir); err != nil {
		return err
	}
	for _, name := range []string{databaseName, "SYNCED", "HOLDER"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	err := input.RetryBusy(func() error { return os.Rename(filepath.Join(dir, stagedName), filepath.Join(dir, storeName)) })
	if err != nil {
		return err
	}
	return files.SyncDir(dir)
}

func hasMarker(dir string) bool {
	content, err := input.ReadRaw(filepath.Join(dir, markerName))
	return err == nil && string(content) == marker
}

func hasTruncatedMarker(dir string) bool {
	content, err := input.ReadRaw(filepath.Join(dir, markerName))
	return err == nil && strings.HasPrefix(marker, string(content))
}

func writeMarker(dir string) error {
	return files.WriteAtomic(filepath.Join(dir, markerName), []byte(marker))
}

// exists reports true if in doubt, so that the error comes to light when the file is used.
func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return !errors.Is(err, fs.ErrNotExist)
}
