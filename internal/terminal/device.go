package terminal

import (
	"bufio"
	"io"
	"os"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/internal/chans"
)

const (
	ctrlC     = 0x03
	typeAhead = 64 << 10 // bytes
)

// invalidByte is a noncharacter that stands for a byte which is not UTF-8, while the line is being edited in term.Terminal.
const invalidByte = '\uFFFF'

// A device is the terminal as term.Terminal sees it. It reads ahead, so that Ctrl-C works while the
// program is busy with an earlier line.
type device struct {
	out    *os.File
	keys   chan byte // closed at the end of the input
	closed chan struct{}
	onKey  func()
}

func (d *device) readKeys(in io.Reader, interrupt func()) {
	defer close(d.keys)
	for keys := bufio.NewReader(in); ; {
		key, size, err := keys.ReadRune()
		switch {
		case err != nil:
			return
		case key == ctrlC:
			interrupt()
			return
		case key == '\t': // term.Terminal would drop it, joining pasted words
			key = ' '
		case key == utf8.RuneError && size == 1:
			key = invalidByte
		case key == utf8.RuneError: // term.Terminal would drop it
			key = '?'
		}
		for _, b := range utf8.AppendRune(nil, key) {
			select {
			case d.keys <- b:
			case <-d.closed:
				return
			}
		}
	}
}

func (d *device) Read(p []byte) (int, error) {
	select {
	case key, ok := <-d.keys:
		if ok {
			d.onKey()
			return copy(p, []byte{key}), nil
		}
	case <-d.closed:
	}
	return 0, io.EOF
}

func (d *device) Write(p []byte) (int, error) {
	if chans.Poll(d.closed) {
		return 0, os.ErrClosed
	}
	return d.out.Write(p)
}
