package archive

import (
	"archive/tar"
	"io"
	"io/fs"
	"strings"
)

// A TarWriter is a Sink that writes a tar archive. It cannot drop a file, and fills one that is not
// whole with zeros.
type TarWriter struct {
	WholeSeconds bool // round dates, which saves 1 KiB for most entries

	tar  *tar.Writer
	left int64 // of the current file
}

// NewTarWriter returns a TarWriter that writes to w. Call Close to end the archive.
func NewTarWriter(w io.Writer) *TarWriter { return &TarWriter{tar: tar.NewWriter(w)} }

func (w *TarWriter) Add(e *Entry) error {
	h := &tar.Header{Typeflag: byte(e.Type), Name: e.Path, Linkname: e.Target, Size: e.Size, Mode: int64(e.Perm), ModTime: e.ModTime}
	if !w.WholeSeconds {
		h.Format = tar.FormatPAX
	}
	if e.Type == Folder {
		h.Name += "/"
	}
	w.left = e.Size
	return w.tar.WriteHeader(h)
}

func (w *TarWriter) Write(block []byte) error {
	w.left -= int64(len(block))
	_, err := w.tar.Write(block)
	return err
}

func (w *TarWriter) Hole(size int64) error { return WriteZeros(w.Write, size) }

func (w *TarWriter) EndFile(bool) error { return w.Hole(w.left) }

// Close ends the archive.
func (w *TarWriter) Close() error { return w.tar.Close() }

// WriteZeros passes so many zeros to write.
func WriteZeros(write func([]byte) error, size int64) (err error) {
	for ; size > 0 && err == nil; size -= BlockSize {
		err = write(zeros[:min(size, BlockSize)])
	}
	return err
}

// ReadTar passes the entries of an archive to the sink, which has to check them.
func ReadTar(r io.Reader, sink Sink) error {
	block := make([]byte, BlockSize)
	for entries := tar.NewReader(r); ; {
		h, err := entries.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		e := &Entry{Path: strings.TrimSuffix(h.Name, "/"), Type: Type(h.Typeflag), Perm: fs.FileMode(h.Mode).Perm(), ModTime: h.ModTime, Size: h.Size, Target: h.Linkname}
		if err := sink.Add(e); err != nil {
			return err
		}
		if e.Type != File {
			continue
		}
		for left := e.Size; left > 0; left -= BlockSize {
			block := block[:min(left, BlockSize)]
			if _, err := io.ReadFull(entries, block); err != nil {
				return err
			}
			if err := sink.Write(block); err != nil {
				return err
			}
		}
		if err := sink.EndFile(true); err != nil {
			return err
		}
	}
}
