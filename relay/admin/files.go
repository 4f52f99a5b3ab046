package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// A FileList is the result of [Admin.Files]. Sizes are those that count against the quotas.
type FileList struct {
	Files       int // including unfinished ones
	Bytes, Room int64

	Sources []FileSource // the largest first
	Total   int          // Total is the number of sources, including those that were left out.

	// These are set only by a private relay.
	Uploaders      []FileUploader `json:",omitempty"` // the largest first
	TotalUploaders int            `json:",omitempty"` // including those that were left out
	UnknownFiles   int            `json:",omitempty"` // the files that have no known uploader
	UnknownBytes   int64          `json:",omitempty"`
}

// A FileSource is what one network address has stored.
type FileSource struct {
	ID      string // "source:" and a pseudonym, as in a LogTotal
	Files   int
	Bytes   int64
	Address netip.Prefix `json:",omitzero"` // known only while a session comes from there
}

func (a *Admin) fileKeeper() (*filestore.Keeper, error) {
	if files := host.OfServer(a.srv).Files; files != nil {
		return files.Keeper, nil
	}
	return nil, errors.New("the relay has no store for files; a cluster needs --files")
}

// Files adds up the stored files, and lists up to n of their sources on a public relay, or of their uploaders on a
// private one. n is like SessionQuery.Max. What other nodes of a cluster have changed can take a minute to show.
func (a *Admin) Files(ctx context.Context, n int) (FileList, error) {
	keeper, err := a.fileKeeper()
	if err = cmp.Or(checkMax(n), err); err != nil {
		return FileList{}, err
	}
	total, room, err := keeper.Totals(ctx)
	if err != nil {
		return FileList{}, err
	}
	addresses, err := a.connectedSources(ctx)
	var sources []FileSource
	for source, usage := range keeper.Sources() {
		id := sourceID(logspace.Source(source))
		sources = append(sources, FileSource{id, usage.Files, usage.Bytes, addresses[id]})
	}
	slices.SortFunc(sources, func(x, y FileSource) int { return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(x.ID, y.ID)) })
	list := FileList{Files: total.Files, Bytes: total.Bytes, Room: room, Sources: first(sources, n), Total: len(sources)}
	if err == nil && keeper.NotesUploaders() {
		err = list.addUploaders(ctx, keeper, n)
	}
	return list, err
}

// ErasedFiles is the result of [Admin.EraseFiles] and [Admin.EraseUploads].
type ErasedFiles struct {
	Files  int
	Source string // Source is the source that uploaded the files, as in a FileSource. It is empty if none is recorded.

	UnknownFiles int `json:",omitempty"` // UnknownFiles counts the files that EraseUploads kept because they have no known uploader.
}

var errNoSources = errors.New("nothing was erased, because a relay that is private or has its limits off does not record addresses")

// EraseFiles erases the stored file whose id is given as 32 hexadecimal digits, or all files of a source. That
// is given as "source:" and an IP address or a pseudonym. A single file that the relay does not have is an error,
// and so is a source without files at a relay that records none.
func (a *Admin) EraseFiles(ctx context.Context, what string) (erased ErasedFiles, err error) {
	keeper, err := a.fileKeeper()
	if err != nil {
		return erased, err
	}
	var source filestore.Source
	var again bool
	if strings.HasPrefix(what, sourcePrefix) {
		if what, err = a.parseHolder(what); err != nil {
			return erased, err
		}
		_, _ = hex.Decode(source[:], []byte(strings.TrimPrefix(what, sourcePrefix)))
		if source != (filestore.Source{}) { // The zero source would match all files that have no source.
			erased.Files, err = keeper.EraseFunc(ctx, func(f filestore.File) bool { return f.Source == source })
		}
		if err == nil && erased.Files == 0 && !host.OfServer(a.srv).LimitSources {
			return erased, fmt.Errorf("%w; give a link or, at a private relay, a key from sotto admin files list", errNoSources)
		}
	} else if id, notHex := hex.DecodeString(what); notHex != nil || len(id) != len(fileframe.ID{}) {
		return erased, errors.New("expected the 32 hexadecimal digits of a file's id, or source: and an address")
	} else if source, again, err = keeper.Erase(ctx, fileframe.ID(id)); errors.Is(err, filestore.ErrNotFound) {
		return erased, errors.New("the relay does not have this file; it has expired, or is stored at another relay")
	} else if err == nil && !again {
		erased.Files = 1
	}
	if source != (filestore.Source{}) {
		erased.Source = sourceID(logspace.Source(source))
	}
	if erased.Files > 0 {
		a.log.Info("admin: erased stored files", "what", what, "files", erased.Files)
	}
	if err != nil {
		return erased, fmt.Errorf("erased %d files, and then failed: %w", erased.Files, err)
	}
	return erased, nil
}
