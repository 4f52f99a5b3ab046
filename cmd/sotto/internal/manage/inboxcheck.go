package manage

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/admin"
)

// A checkResult is what sotto inbox check prints.
type checkResult struct {
	Messages     int           `json:"messages"`
	Bytes        int64         `json:"bytes"`
	Values       int           `json:"values"`
	Files        int           `json:"files,omitempty"`
	MissingFiles int           `json:"missing_files,omitempty"` // also those that may be in a bucket
	DamagedFiles []damagedFile `json:"damaged_files,omitempty"`
	Damaged      []string      `json:"damaged,omitempty"`

	place serve.FilePlace
}

type damagedFile struct {
	ID    string `json:"id"`
	Cause string `json:"cause"`
}

const bucketNote = "the relay keeps stored files in the bucket of --files; back up that bucket separately"

var errDamagedStore = errors.New("the store is damaged: restore a backup, or start serve with --quarantine")

// Check verifies the checksums of all messages and state values, and the sizes of the stored files. It cannot verify
// the contents of a file: the key and the hash are in the file's reference, which only clients have.
func (s *Store) Check(ctx context.Context) error {
	result, err := s.check(ctx, serve.UnknownPlace)
	if err != nil {
		return err
	}
	err = s.print(result, result.text())
	if err != nil {
		return err
	}
	if len(result.Damaged) > 0 {
		return errDamagedStore
	}
	err = result.filesError()
	if err != nil && s.AllowDamagedFiles {
		s.Console.Warnf("warning: %v", err)
		return nil
	}
	return err
}

// check takes the place of the files from the store if the caller does not know it.
func (s *Store) check(ctx context.Context, place serve.FilePlace) (checkResult, error) {
	c, err := s.disk.Check(ctx)
	if err != nil {
		return checkResult{}, err
	}
	c.Messages, c.Bytes, err = poolstore.WithoutFinished(ctx, s.disk.Inbox(), c.Messages, c.Bytes)
	if err != nil {
		return checkResult{}, err
	}
	result := checkResult{Messages: c.Messages, Bytes: c.Bytes, Values: c.Values, Damaged: c.Damaged}
	if len(c.Damaged) > 0 {
		return result, nil // the records of files may be unreadable
	}
	if result.place = place; place == serve.UnknownPlace {
		if result.place, err = serve.RecordedFilePlace(ctx, s.disk.State()); err != nil {
			return result, err
		}
	}
	if result.place == serve.UnknownPlace && serve.LocalFiles(s.Data) != "" {
		result.place = serve.InStore
	}
	result.Files, err = admin.FindDamagedFiles(ctx, s.disk.State(), s.disk.Files(), func(id string, cause error) {
		result.MissingFiles++
		if result.place == serve.InStore {
			result.DamagedFiles = append(result.DamagedFiles, damagedFile{id, cause.Error()})
		}
	})
	return result, err
}

// mayLackFiles reports whether a store without a record of their place has files that are either lost or in a bucket.
func (r checkResult) mayLackFiles() bool { return r.place == serve.UnknownPlace && r.MissingFiles > 0 }

func (r checkResult) text() string {
	lines := []string{fmt.Sprintf("%d messages of %d bytes and %d values are intact", r.Messages, r.Bytes, r.Values)}
	switch all := r.Files + r.MissingFiles; {
	case r.place == serve.InBucket:
		lines = append(lines, bucketNote)
	case r.mayLackFiles():
		lines = append(lines, fmt.Sprintf("%d stored files are not in this directory; "+
			"they are lost unless the relay keeps them in the bucket of --files", r.MissingFiles))
	case all > 0:
		lines = append(lines, fmt.Sprintf("%d of %d stored files have all their parts, of the right sizes; "+
			"their contents were not checked, because the relay has no checksums of them", r.Files, all))
	}
	for _, file := range r.DamagedFiles {
		lines = append(lines, "the stored file "+file.ID+" is damaged: "+file.Cause)
	}
	return strings.Join(append(lines, r.Damaged...), "\n")
}

// filesError describes the damage to stored files, if there is any.
func (r checkResult) filesError() error {
	switch n := len(r.DamagedFiles); n {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("one stored file is damaged; copy its folder in store/files from an undamaged backup, "+
			"or give it up with sotto admin files erase %s", r.DamagedFiles[0].ID)
	default:
		return fmt.Errorf("%d stored files are damaged, whose IDs sotto inbox check lists; copy their folders in store/files "+
			"from an undamaged backup, or give up each with sotto admin files erase ID", n)
	}
}
