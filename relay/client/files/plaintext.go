package files

import (
	"bufio"
	"cmp"
	"fmt"
	"io"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// A plaintext yields the header, content and padding of a file, and knows which chunk is the last.
type plaintext struct {
	header   []byte // what is left of it
	content  *bufio.Reader
	promised int64 // Options.Size
	guessed  int64 // guessed is the size that was found by seeking.
	err      error // err is the error from seeking.

	size    int64 // size counts the bytes of content so far.
	ended   bool
	padding int64 // what is left of it, once the content has ended
}

func newPlaintext(header []byte, r io.Reader, promised int64) *plaintext {
	p := &plaintext{header: header, content: bufio.NewReader(r), promised: promised}
	if s, ok := r.(io.Seeker); ok && promised == 0 {
		if at, err := s.Seek(0, io.SeekCurrent); err == nil { // pipes cannot
			if end, err := s.Seek(0, io.SeekEnd); err == nil {
				p.guessed = min(max(end-at, 0), fileframe.MaxSize/2)
				_, p.err = s.Seek(at, io.SeekStart)
			}
		}
	}
	return p
}

func (p *plaintext) expectedSize() (size int64, known bool) {
	if p.ended {
		return p.size, true
	}
	size = cmp.Or(p.promised, p.guessed)
	return size, size > 0
}

// next fills chunk, or a part of it if that is the last.
func (p *plaintext) next(chunk []byte) (n int, last bool, err error) {
	if p.err != nil {
		return 0, false, p.err
	}
	n, p.header = copy(chunk, p.header), nil
	// io.ReadFull would make a reader's own io.ErrUnexpectedEOF look like the end.
	for empty := 0; !p.ended && n < len(chunk) && err == nil; {
		var read int
		if read, err = p.content.Read(chunk[n:]); read > 0 {
			n, p.size, empty = n+read, p.size+int64(read), 0
		} else if empty++; empty == 100 && err == nil {
			err = io.ErrNoProgress
		}
	}
	if !p.ended && err == nil {
		_, err = p.content.Peek(1)
	}
	if err == io.EOF {
		p.ended, p.padding = true, fileframe.PaddedSize(p.size)-fileframe.HeaderSize-p.size
	} else if err != nil {
		return 0, false, err
	}
	if p.promised > 0 && (p.size > p.promised || p.ended && p.size < p.promised) {
		return 0, false, fmt.Errorf("it does not have the expected %d bytes; it may have changed meanwhile", p.promised)
	}
	zeros := int(min(p.padding, int64(len(chunk)-n)))
	clear(chunk[n:][:zeros])
	p.padding -= int64(zeros)
	return n + zeros, p.ended && p.padding == 0, nil
}
