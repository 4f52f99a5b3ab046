package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/input"
)

// StoreDir returns the store's directory within the directory of --data.
func StoreDir(data string) string { return filepath.Join(data, "store") }

// HoldsData reports whether a relay has used dir as its --data.
func HoldsData(dir string) bool {
	return console.Exists(StoreDir(dir)) || console.Exists(filepath.Join(dir, "identity"))
}

// usesDisk reports whether the relay has a data directory.
func (s *Service) usesDisk() bool { return !s.Memory && s.Cluster.URL == "" }

// prepareData gives --data its default, creates that directory, and returns the relay's identity. It runs before the
// store is created, so that a crash cannot leave a store without its identity.
func (s *Service) prepareData(ctx context.Context) (id *crypto.Identity, err error) {
	switch {
	case s.usesDisk():
	case s.Identity == "":
		return crypto.GenerateIdentity()
	default:
		return s.loadIdentity(ctx)
	}
	if s.hasDefaultData = s.Data == ""; s.hasDefaultData {
		if s.Data, id, err = s.defaultData(ctx); err != nil {
			return nil, err
		}
		s.Log.Info("keeping the relay's data in the default directory; --data DIR chooses another", "dir", s.Data)
	}
	if err := os.MkdirAll(s.Data, 0o700); err != nil {
		return nil, s.dataError(err)
	}
	if id != nil {
		return id, nil
	}
	s.Identity = cmp.Or(s.Identity, filepath.Join(s.Data, "identity"))
	return s.loadIdentity(ctx)
}

// defaultData returns the default of --data. If the default depends on the key of --identity, it also returns the identity.
func (s *Service) defaultData(ctx context.Context) (dir string, id *crypto.Identity, err error) {
	list, _ := s.Console.LookupEnv("STATE_DIRECTORY")
	if dirs := filepath.SplitList(list); len(dirs) > 0 && dirs[0] != "" {
		return dirs[0], nil, nil
	}
	parent, err := s.Console.ConfigFile("serve")
	if err != nil {
		return "", nil, s.dataError(err)
	}
	name := cmp.Or(input.Word(s.Preset), "default")
	if s.Identity != "" {
		if id, err = s.loadIdentity(ctx); err != nil {
			return "", nil, err
		}
		name += "-" + id.String()[:keyDigits]
	}
	return filepath.Join(parent, name), id, nil
}

// keyDigits is how many digits of the key of --identity appear in the name of the default directory.
const keyDigits = 16

// dataError describes a failure to use the data directory.
func (s *Service) dataError(err error) error {
	if !s.hasDefaultData {
		return fmt.Errorf("--data: %w", err)
	}
	return fmt.Errorf("cannot use the default directory for the relay's data: %w; "+
		"to use another, add --data DIR, or to keep nothing across restarts, --memory", err)
}

// loadIdentity loads or creates the file of --identity. The file may be accessible to its group on any system,
// because container platforms mount secrets that way.
func (s *Service) loadIdentity(ctx context.Context) (*crypto.Identity, error) {
	id, err := crypto.LoadSharedIdentity(s.Identity, func(mode fs.FileMode) {
		s.Log.Warn(input.AccessWarning("the identity file", s.Identity), "file", s.Identity, "mode", fmt.Sprintf("%04o", mode))
	})
	if !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	switch hasData, err := s.storeHasData(ctx); {
	case err != nil:
		return nil, s.dataError(fmt.Errorf("the identity file %s is missing, so restore that first; "+
			"the store cannot be read either: %w", s.Identity, err))
	case hasData:
		return nil, fmt.Errorf("the store in %s has data, but its identity file %s is missing, "+
			"and clients would refuse a new key; restore the file from a backup, or name both with --data DIR --identity FILE; "+
			"if it is lost, create a new one there with sotto id --identity FILE", s.Data, s.Identity)
	}
	id, err = crypto.LoadOrCreateIdentity(s.Identity)
	if err != nil && s.hasDefaultData && filepath.Dir(s.Identity) == filepath.Clean(s.Data) {
		return nil, s.dataError(err)
	}
	return id, err
}

// storeHasData reports whether there is a store with a message or a value. An empty store does not count, because an
// earlier release that failed to start may have left one without an identity.
func (s *Service) storeHasData(ctx context.Context) (bool, error) {
	if s.Data == "" || !console.Exists(StoreDir(s.Data)) {
		return false, nil
	}
	db, err := disk.Open(StoreDir(s.Data), &disk.Options{Logger: s.Log})
	if err != nil {
		return false, err
	}
	defer db.Close() // it has only been read
	found := errors.New("found")
	err = db.Export(ctx, func(*inbox.Entry, bool) error { return found }, func(string, inbox.Item) error { return found })
	if errors.Is(err, found) {
		return true, nil
	}
	return false, err
}
