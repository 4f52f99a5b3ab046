package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
)

// A FileUploader is what one key has stored.
type FileUploader struct {
	Key   crypto.PublicKey
	Files int
	Bytes int64
}

// An UploadFilter selects the stored files and unfinished uploads of one key. Only a private relay notes uploaders.
type UploadFilter struct {
	Uploader crypto.PublicKey `json:",omitzero"` // zero lists those of all keys, but cannot be used to erase them
	Since    time.Time        `json:",omitzero"` // leaves out the files whose Time is earlier
}

// An Upload is a stored file whose uploader is known.
type Upload struct {
	ID         string // ID has the form that [Admin.EraseFiles] takes.
	Uploader   crypto.PublicKey
	Time       time.Time // when the upload was completed or, if it is unfinished, begun
	Bytes      int64     // what it counts against the quotas
	Unfinished bool
	PublicLink bool // it can be downloaded without a login while the relay has public links
}

// An UploadList is the result of [Admin.Uploads].
type UploadList struct {
	Uploads      []Upload // the oldest first
	Total        int      // including those that were left out
	UnknownFiles int      // all files that have no known uploader
}

var errNoUploaders = errors.New("a public relay does not note who uploads a file; name files by their link or source instead")

// An uploadSelector applies a filter, and counts the files that it cannot judge.
type uploadSelector struct {
	UploadFilter
	unknown int
}

func (s *uploadSelector) selects(f filestore.File) bool {
	if !f.IsKnown() {
		s.unknown++
		return false
	}
	isByUploader := s.Uploader == crypto.PublicKey{} || f.Uploader == s.Uploader
	return isByUploader && f.Time.UnixMilli() >= s.Since.UnixMilli()
}

// Uploads lists up to n of the files that a filter selects. n is like SessionQuery.Max, and bounds the memory that this takes.
func (a *Admin) Uploads(ctx context.Context, filter UploadFilter, n int) (UploadList, error) {
	keeper, err := a.fileKeeper()
	if err = cmp.Or(checkMax(n), err); err != nil {
		return UploadList{}, err
	}
	var list UploadList
	selector := uploadSelector{UploadFilter: filter}
	for f, err := range keeper.Files(ctx) {
		if err != nil {
			return UploadList{}, err
		}
		if !selector.selects(f) {
			continue
		}
		list.Total++
		list.Uploads = append(list.Uploads, Upload{
			ID: hex.EncodeToString(f.ID[:]), Uploader: f.Uploader, Time: f.Time,
			Bytes: f.Bytes, Unfinished: f.Unfinished, PublicLink: f.IsLink,
		})
		if len(list.Uploads) == 2*cmp.Or(n, DefaultMax) {
			list.Uploads = oldestUploads(list.Uploads, n)
		}
	}
	if list.Total == 0 && !keeper.NotesUploaders() {
		return UploadList{}, errNoUploaders
	}
	list.Uploads = oldestUploads(list.Uploads, n)
	list.UnknownFiles = selector.unknown
	return list, nil
}

func oldestUploads(all []Upload, n int) []Upload {
	slices.SortFunc(all, func(x, y Upload) int { return cmp.Or(x.Time.Compare(y.Time), cmp.Compare(x.ID, y.ID)) })
	return first(all, n)
}

// EraseUploads erases the files that a filter selects. Ban the key first, since a file that it uploads meanwhile may be
// missed. After an error, another call erases the rest.
func (a *Admin) EraseUploads(ctx context.Context, filter UploadFilter) (ErasedFiles, error) {
	if filter.Uploader == (crypto.PublicKey{}) {
		return ErasedFiles{}, errors.New("give the key whose files are to be erased")
	}
	keeper, err := a.fileKeeper()
	if err != nil {
		return ErasedFiles{}, err
	}
	selector := uploadSelector{UploadFilter: filter}
	n, err := keeper.EraseFunc(ctx, selector.selects)
	if n > 0 {
		a.log.Info("admin: erased stored files", "what", filter.Uploader.String(), "files", n)
	}
	erased := ErasedFiles{Files: n, UnknownFiles: selector.unknown}
	switch {
	case err != nil:
		return erased, fmt.Errorf("erased %d files, and then failed: %w", n, err)
	case n == 0 && !keeper.NotesUploaders():
		return erased, errNoUploaders
	}
	return erased, nil
}

// addUploaders fills in the fields about uploaders, of whom it lists up to n.
func (l *FileList) addUploaders(ctx context.Context, keeper *filestore.Keeper, n int) error {
	totals := make(map[crypto.PublicKey]FileUploader)
	for f, err := range keeper.Files(ctx) {
		if err != nil {
			return err
		}
		if !f.IsKnown() {
			l.UnknownFiles++
			l.UnknownBytes += f.Bytes
			continue
		}
		total := totals[f.Uploader]
		totals[f.Uploader] = FileUploader{Key: f.Uploader, Files: total.Files + 1, Bytes: total.Bytes + f.Bytes}
	}
	sorted := slices.SortedFunc(maps.Values(totals), func(x, y FileUploader) int {
		return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), bytes.Compare(x.Key[:], y.Key[:]))
	})
	l.Uploaders = first(sorted, n)
	l.TotalUploaders = len(sorted)
	return nil
}
