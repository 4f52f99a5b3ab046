package mail

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
)

// spool collects what write produces in a temporary file, because a transfer begins with the size
// and hash of its content. If ctx ends first, write fails at its next output.
func spool(ctx context.Context, name string, write func(io.Writer) error) (item, error) {
	f, err := os.CreateTemp("", "sotto-send-")
	if err != nil {
		return item{}, spoolError(name, err)
	}
	_ = os.Remove(f.Name()) // where open files can be removed, a crash then leaves no plaintext behind
	it := item{name: name, spool: f}
	done := make(chan error, 1)
	go func() { done <- write(spoolWriter{f, name}) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		err = console.ErrInterrupted
	}
	if err == nil {
		it.size, err = f.Seek(0, io.SeekCurrent)
	}
	if err != nil {
		removeSpools(it)
		return item{}, err
	}
	return it, nil
}

// A spoolWriter explains the errors of the temporary file, so that they differ from those of the source.
type spoolWriter struct {
	file *os.File
	name string
}

func (w spoolWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	if err != nil {
		err = spoolError(w.name, err)
	}
	return n, err
}

func spoolError(name string, err error) error {
	remedy := "set TMPDIR to a writable directory"
	if files.IsDiskFull(err) {
		remedy = "free some space there, or set TMPDIR to a directory on a larger disk"
	}
	return fmt.Errorf("%s is first collected in the temporary directory, which failed: %w; %s", name, err, remedy)
}

func removeSpools(items ...item) {
	for _, it := range items {
		if it.spool != nil {
			_ = it.spool.Close()
			_ = os.Remove(it.spool.Name())
		}
	}
}

// spoolStream collects an input whose size is unknown. Like a read, open may block.
func (s *sender) spoolStream(ctx context.Context, name string, open func() (io.ReadCloser, error)) (item, error) {
	it, err := spool(ctx, name, func(w io.Writer) error {
		r, err := open()
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(w, s.Console.Confirming(ctx, r))
		return err
	})
	it.isStream = true
	return it, err
}

// writeTar archives dir under the name top. It fails rather than store a file with wrong content.
func writeTar(con *console.Console, w io.Writer, dir, top string) error {
	p := archive.Packer{LeftOut: func(path string, why error) error {
		switch {
		case why == archive.ErrAppended:
			con.Warnf("%s grew while it was being read; the archive has what it had before", path)
		case why == archive.ErrSpecial, why == archive.ErrVanished && path != top:
			con.Warnf("%s is left out: %v", path, why)
		default:
			return fmt.Errorf("%s: %w", path, why)
		}
		return nil
	}}
	tar := archive.NewTarWriter(w)
	tar.WholeSeconds = true
	if err := p.Pack(tar, dir, top, nil); err != nil {
		return err
	}
	return tar.Close()
}
