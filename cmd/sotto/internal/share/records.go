package share

import (
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
)

// The first byte of each record (spec share.md, "Records").
const (
	recordEnd   = 0 // no more entries follow
	recordEntry = 1 // an entryHeader, the path, and the target of a link
	recordBlock = 2 // the next block of the file
	recordHole  = 3 // u64: that many zeros
	recordKeep  = 4 // the receiver has the next block
	recordWhole = 5 // the file is complete
	recordDrop  = 6 // the file is left out after all
)

type entryHeader struct {
	Type        archive.Type
	Sparse      bool
	Perm        uint16
	Seconds     int64
	Nanoseconds uint32
	Size        int64
	PathSize    uint16
	TargetSize  uint16
}

// A recordOutput takes the records of a recordWriter.
type recordOutput interface {
	record(record []byte) error
	block(path string, number int64, data []byte) error
	flush() error
}

// directOutput sends every block.
type directOutput struct{ *contentWriter }

func (o directOutput) record(record []byte) error {
	_, err := o.Write(record)
	return err
}

func (o directOutput) block(_ string, _ int64, data []byte) error {
	if err := o.record([]byte{recordBlock}); err != nil {
		return err
	}
	return o.record(data)
}

// A recordWriter is the archive.Sink that encodes records.
type recordWriter struct {
	out    recordOutput
	path   string // path is the path of the current file.
	offset int64
}

func (w *recordWriter) Add(e *archive.Entry) error {
	w.path, w.offset = e.Path, 0
	record, err := binary.Append([]byte{recordEntry}, binary.BigEndian, entryHeader{
		e.Type, e.Sparse, uint16(e.Perm), e.ModTime.Unix(), uint32(e.ModTime.Nanosecond()), e.Size, uint16(len(e.Path)), uint16(len(e.Target)),
	})
	if err != nil {
		return err
	}
	return w.out.record(append(append(record, e.Path...), e.Target...))
}

func (w *recordWriter) Write(block []byte) error {
	number := w.offset / archive.BlockSize
	w.offset += int64(len(block))
	return w.out.block(w.path, number, block)
}

func (w *recordWriter) Hole(size int64) error {
	w.offset += size
	return w.out.record(binary.BigEndian.AppendUint64([]byte{recordHole}, uint64(size)))
}

func (w *recordWriter) EndFile(whole bool) error {
	if whole {
		return w.out.record([]byte{recordWhole})
	}
	return w.out.record([]byte{recordDrop})
}

// Close ends the entries.
func (w *recordWriter) Close() error {
	if err := w.out.record([]byte{recordEnd}); err != nil {
		return err
	}
	return w.out.flush()
}

var errRecord = fmt.Errorf("%w: a record is malformed or out of place", archive.ErrInvalid)

// A recordReader decodes records. After an error, it returns zeros.
type recordReader struct {
	io.Reader
	buffer []byte
	err    error
}

// readRecords passes the entries to the guard, up to their end.
func readRecords(content io.Reader, g *guard) error {
	r := &recordReader{Reader: content, buffer: make([]byte, archive.BlockSize)}
	for {
		switch kind := r.read(1)[0]; {
		case r.err != nil, kind == recordEnd:
			return r.err
		case kind != recordEntry:
			return errRecord
		}
		e := r.entry()
		if r.err == nil {
			r.err = g.Add(e)
		}
		if r.err == nil && e.Type == archive.File {
			r.err = r.file(e, g)
		}
	}
}

// read returns the next bytes, which are valid until the next call.
func (r *recordReader) read(n int) []byte {
	b := r.buffer[:n]
	if r.err == nil {
		_, r.err = io.ReadFull(r, b)
	}
	if r.err == io.EOF || r.err == io.ErrUnexpectedEOF {
		r.err = fmt.Errorf("%w: it is cut short", archive.ErrInvalid)
	}
	if r.err != nil {
		clear(b)
	}
	return b
}

func (r *recordReader) entry() *archive.Entry {
	var h entryHeader
	_, _ = binary.Decode(r.read(binary.Size(h)), binary.BigEndian, &h) // the size is right
	e := &archive.Entry{Type: h.Type, Sparse: h.Sparse, Perm: fs.FileMode(h.Perm).Perm(), ModTime: time.Unix(h.Seconds, int64(h.Nanoseconds)), Size: h.Size}
	e.Path = string(r.read(int(h.PathSize)))
	e.Target = string(r.read(int(h.TargetSize)))
	return e
}

func (r *recordReader) file(e *archive.Entry, g *guard) (err error) {
	for left := e.Size; err == nil; {
		size := min(left, archive.BlockSize)
		switch kind := r.read(1)[0]; {
		case r.err != nil:
			return r.err
		case kind == recordDrop, kind == recordWhole && left == 0:
			return g.EndFile(kind == recordWhole)
		case kind == recordBlock && left > 0:
			if block := r.read(int(size)); r.err == nil {
				err = g.Write(block)
			}
		case kind == recordKeep && left > 0:
			err = g.keep(size)
		case kind == recordHole && e.Sparse:
			size = int64(binary.BigEndian.Uint64(r.read(8)))
			if r.err == nil && (size <= 0 || size > left || size < left && size%archive.BlockSize != 0) {
				return errRecord
			}
			err = g.Hole(size)
		default:
			return errRecord
		}
		left -= size
	}
	return err
}
