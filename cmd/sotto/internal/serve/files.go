package serve

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sotto-relay/sotto/blob/s3"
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
	if dir := LocalFiles(s.Data); dir != "" {
		s.Log.Warn("files that were stored without --files are not read from --data; copy the contents of this directory into the bucket's prefix, and then delete it", "dir", dir)
	}
	return nil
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
