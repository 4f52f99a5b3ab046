package terminal

import (
	"io"
	"io/fs"
	"os"
)

// An InputState says whether a redirected standard input has something to read.
type InputState int

const (
	NoInput       InputState = iota // it is a terminal or a device, or has ended
	PossibleInput                   // it is a pipe that may still bring something
	WaitingInput                    // a read would return data now
)

// PeekInput returns the state of a stream. It neither reads from it nor waits.
func PeekInput(stream any) InputState {
	f, ok := stream.(*os.File)
	if !ok {
		return NoInput
	}
	info, err := f.Stat()
	switch {
	case err != nil:
		return NoInput
	case info.Mode().IsRegular():
		offset, err := f.Seek(0, io.SeekCurrent)
		if err == nil && offset < info.Size() {
			return WaitingInput
		}
	case info.Mode()&fs.ModeNamedPipe != 0:
		return peekPipe(f)
	case info.Mode()&fs.ModeSocket != 0 && peekPipe(f) == WaitingInput: // Node.js leaves one open for each child process
		return WaitingInput
	}
	return NoInput
}
