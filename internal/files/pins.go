package files

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/sotto-relay/sotto/internal/input"
)

// A Pins is a text file that both the program and its user edit. It is read anew for every
// call, and replaced atomically with mode 0600. Its methods are safe for concurrent use, but
// only one Pins, in one process, may update a path.
type Pins struct {
	Path     string
	MaxBytes int64  // a larger file is an error
	Label    string // prefix of read errors, such as "json: reading pinned keys"

	// updating is held from reading the file to replacing it, so that no update is lost.
	updating sync.Mutex
}

// Read returns the text of the file, normalized by [input.Decode]. A missing file is empty.
func (f *Pins) Read() (string, error) {
	text, _, err := f.read()
	return text, err
}

func (f *Pins) read() (string, fs.FileInfo, error) {
	text, info, err := input.ReadFileAndInfo(f.Path, f.MaxBytes)
	if err == nil {
		err = input.CheckFile(f.Path, text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", nil, fmt.Errorf("%s: %w", f.Label, err)
	}
	return text, info, nil
}

// Update durably replaces the text with the result of edit. It leaves the file untouched if
// edit fails or changes nothing.
func (f *Pins) Update(edit func(text string) (string, error)) error {
	f.updating.Lock()
	defer f.updating.Unlock()
	before, source, err := f.read()
	if err != nil {
		return err
	}
	after, err := edit(before)
	if err != nil || after == before {
		return err
	}
	return Rewrite(f.Path, []byte(after), source)
}
