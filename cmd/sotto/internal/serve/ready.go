package serve

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/internal/input"
)

// removeReady removes the file of an earlier run, whose ports may differ.
func removeReady(file string) error {
	if file == "" {
		return nil
	}
	if info, err := os.Lstat(file); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("--ready %s exists and is not a regular file; choose another path", file)
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--ready: %w", err)
	}
	return nil
}

// Readiness is the content of the --ready file.
type Readiness struct {
	Key       string          `json:"key"`
	Listeners []readyListener `json:"listeners"`
	Metrics   string          `json:"metrics,omitempty"` // a URL
}

type readyListener struct {
	URL string `json:"url"`
}

func (l readyListener) String() string { return l.URL }

// writeReady writes the --ready file atomically.
func writeReady(file string, content *Readiness) (err error) {
	if file == "" {
		return nil
	}
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(file), ".ready-*")
	if err != nil {
		return fmt.Errorf("--ready: %w", err)
	}
	defer os.Remove(f.Name()) // fails harmlessly after the rename
	_, err = f.Write(append(text, '\n'))
	if err = errors.Join(err, f.Chmod(0o644), f.Close()); err == nil {
		err = input.RetryBusy(func() error { return os.Rename(f.Name(), file) })
	}
	if err != nil {
		return fmt.Errorf("--ready: %w", err)
	}
	return nil
}
