package client

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// ErrFileLimit is the error with which [SaveTo] refuses an offer that exceeds its limits. The
// sender gets it too.
var ErrFileLimit = transfer.ErrLimit

const defaultFilesInDir = 10_000

// SaveLimits restricts what [SaveTo] accepts. Zero fields select the defaults. Subdirectories
// are not counted.
type SaveLimits struct {
	Size  int64                       // bytes per file; default 1 GiB
	Total int64                       // bytes in the directory; default 8 GiB
	Files int                         // files in the directory; default 10,000
	From  func(crypto.PublicKey) bool // allowed senders, called concurrently; default all
}

// SaveTo returns a function for [FilePolicy].Accept that accepts files within the limits into
// dir. It creates dir with mode 0700 if necessary.
//
// If dir has 100 files or more, it is not scanned for every offer. Files that other programs add to it may then go
// unnoticed for 10 seconds. At most 16 MiB are accepted during that time.
func SaveTo(dir string, l SaveLimits) func(context.Context, FileOffer) (string, error) {
	defaults.Fill(&l.Size, 1<<30)
	defaults.Fill(&l.Total, 8<<30)
	defaults.Fill(&l.Files, defaultFilesInDir)
	room := &folderRoom{dir: dir, limits: l}
	return func(_ context.Context, o FileOffer) (string, error) {
		switch {
		case l.From != nil && !l.From(o.From):
			return "", ErrFileRefused
		case o.Size > l.Size:
			return "", ErrFileLimit
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return "", err
		}
		if err := room.take(o); err != nil {
			return "", err
		}
		return dir, nil
	}
}

// If a directory has at least manyFiles files, its scan is reused for later offers, until rescanAfter has passed or
// rescanBytes have been accepted.
const (
	manyFiles   = 100
	rescanAfter = 10 * time.Second
	rescanBytes = 16 << 20
)

// A folderRoom decides whether a directory has room for a file. It is safe for concurrent use.
type folderRoom struct {
	dir    string
	limits SaveLimits

	mu      sync.Mutex
	scanned time.Time // zero if the scan is not to be reused
	files   int       // files that the scan found, plus those accepted since
	used    int64     // bytes that the scan found, plus those being received at the time
	added   int64     // bytes accepted since the scan
}

// take counts an offer, or returns ErrFileLimit. It refuses an offer only after a fresh scan, since files may have been removed.
func (r *folderRoom) take(o FileOffer) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	isRecent := time.Since(r.scanned) < rescanAfter && o.Size <= rescanBytes-r.added
	if !isRecent || !r.limits.allow(o, r.files, r.used+r.added) {
		files, used, err := usedIn(r.dir, transfer.PartialName(o.From, o.Transfer))
		r.scanned = time.Time{}
		if err != nil {
			return err
		}
		if !r.limits.allow(o, files, used) {
			return ErrFileLimit
		}
		r.files = files
		r.used = used + o.Underway
		r.added = 0
		if files >= manyFiles {
			r.scanned = time.Now()
		}
	}
	r.files++
	r.added += o.Size
	return nil
}

// allow reports whether an offer fits into a directory that already has the given number of files and bytes.
func (l SaveLimits) allow(o FileOffer, files int, used int64) bool {
	free := l.Total - used
	return o.Size <= free && o.Underway <= free-o.Size && files < l.Files
}

// usedIn returns how many files are in a directory, and their bytes, but for one.
func usedIn(dir, but string) (files int, n int64, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && info.Mode().IsRegular() && e.Name() != but { // An error means that the file has gone meanwhile.
			files++
			n += info.Size()
		}
	}
	return files, n, err
}
