package serve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sotto-relay/sotto/blob/s3"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/admin"
)

// openFiles opens the bucket of --files. An outage there must not keep messages from being relayed, so
// only wrong settings are an error.
func (s *Service) openFiles(ctx context.Context, res *resources) error {
	if s.Files == "" {
		if s.Cluster.URL != "" && !s.limits.noFiles {
			s.Log.Info("this node has no stored files, so attachments and links do not work; give all nodes the same --files s3://BUCKET")
		}
		return nil
	}
	store, err := s3.Open(ctx, s.Files)
	if store == nil {
		return fmt.Errorf("--files: %w", err)
	} else if err != nil {
		s.Log.Warn("starting although the bucket of --files does not work; stored files will work when it does", "err", err)
	}
	res.files, res.closers = store, append(res.closers, store.Close)
	return nil
}

// A FilePlace says where a relay keeps the contents of stored files. All values except UnknownPlace are written to the State.
type FilePlace string

const (
	UnknownPlace FilePlace = ""
	InStore      FilePlace = "store"
	InBucket     FilePlace = "bucket"
)

// The place is one value in the State, so that backups have it too.
const placeBucket, placeKey = "serve-files-v1", "place"

// RecordedFilePlace returns where the relay kept its files when it last ran. The stores of embedders and of earlier
// releases have no record.
func RecordedFilePlace(ctx context.Context, state inbox.State) (FilePlace, error) {
	value, found, err := state.Get(ctx, placeBucket, placeKey)
	switch place := FilePlace(value); {
	case err != nil || !found:
		return UnknownPlace, err
	case place == InStore || place == InBucket:
		return place, nil
	}
	return UnknownPlace, errors.New("the store has an invalid record of its files' location; start the relay to rewrite it")
}

// checkFilePlace refuses a store whose files are in a bucket if --files is not given. Otherwise clients would
// conclude that the files are lost.
func (s *Service) checkFilePlace(ctx context.Context, db *disk.DB) error {
	place, _ := RecordedFilePlace(ctx, db.State()) // recordFilePlace repairs an invalid record
	if place != InBucket || s.Files != "" || s.limits.noFiles || LocalFiles(s.Data) != "" {
		return nil
	}
	missing := 0
	if _, err := admin.FindDamagedFiles(ctx, db.State(), db.Files(), func(string, error) { missing++ }); err != nil || missing == 0 {
		return err
	}
	return fmt.Errorf("the store's files are in a bucket; add its --files URL, or copy the contents of its prefix into %s",
		filepath.Join(StoreDir(s.Data), "files"))
}

// recordFilePlace records in a store on disk where its files are. A failure does not stop the relay, which must start
// on a full disk.
func (s *Service) recordFilePlace(ctx context.Context, res *resources) {
	if !s.usesDisk() || s.limits.noFiles {
		return
	}
	place, state := InStore, res.store.State()
	if s.Files != "" {
		place = InBucket
		if dir := LocalFiles(s.Data); dir != "" {
			s.Log.Warn("files that were stored without --files are not read from --data; "+
				"copy the contents of this directory into the bucket's prefix, and then delete it", "dir", dir)
		}
	}
	if recorded, _ := RecordedFilePlace(ctx, state); recorded == place {
		return
	}
	if err := state.Put(context.WithoutCancel(ctx), placeBucket, placeKey, []byte(place)); err != nil {
		s.Log.Warn("cannot record whether the files are in a bucket, so sotto inbox check may misjudge them; "+
			"restart the relay once its store can be written", "err", err)
	}
}

// LocalFiles returns the directory of stored files within the directory of --data, or "" if it has none.
func LocalFiles(data string) string {
	if data == "" {
		return ""
	}
	dir := filepath.Join(StoreDir(data), "files")
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") { // a blob.Dir removes its folders when they are empty
			return dir
		}
	}
	return ""
}
