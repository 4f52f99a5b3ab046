package history

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

const (
	cursorVersion = 1
	cursorSize    = 1 + 8 + logs.AnchorSize // without its runs
	runSize       = 16 + 4
	maxRuns       = 1024
)

var errCursor = errors.New("history: the cursor is damaged or from a newer release; read from the zero Cursor instead")

// A Cursor is a position in a log. The zero Cursor is the start. It is immutable, holds no secret, and
// marshals as text of up to 28 KB.
type Cursor struct {
	log    [8]byte
	anchor logs.Anchor
	runs   []position // the latest first; shared between cursors
}

// A position is the last number that was read of a run.
type position struct {
	run    runName
	number uint32
}

// A runName includes the author, so that nobody can use up the numbers of another's run.
type runName [16]byte

func nameRun(author crypto.PublicKey, run [8]byte) runName {
	sum := sha256.Sum256(slices.Concat([]byte(label.Run), author[:], run[:]))
	return runName(sum[:])
}

func tagOf(id logs.ID) [8]byte { return [8]byte(id[len(id)-8:]) }

func (c Cursor) isZero() bool { return c.anchor == logs.Anchor{} && len(c.runs) == 0 }

// last returns the last number that was read of a run, or zero.
func (c Cursor) last(run runName) uint32 {
	for _, p := range c.runs {
		if p.run == run {
			return p.number
		}
	}
	return 0
}

// after returns the cursor with p as its latest position.
func (c Cursor) after(p position) Cursor {
	runs := append(make([]position, 0, min(len(c.runs)+1, maxRuns)), p)
	for _, earlier := range c.runs {
		if earlier.run != p.run && len(runs) < maxRuns {
			runs = append(runs, earlier)
		}
	}
	c.runs = runs
	return c
}

// includes reports whether all that was read up to other was also read up to c.
func (c Cursor) includes(other Cursor) bool {
	for i, p := range other.runs {
		last := c.last(p.run)
		if forgotten := last == 0 && i > 0 && len(c.runs) == maxRuns; last < p.number && !forgotten {
			return false
		}
	}
	return true
}

func (c Cursor) encode() []byte {
	b := c.anchor.Append(append([]byte{cursorVersion}, c.log[:]...))
	for _, p := range c.runs {
		b = binary.BigEndian.AppendUint32(append(b, p.run[:]...), p.number)
	}
	return b
}

func decodeCursor(b []byte) (Cursor, error) {
	if runs := len(b) - cursorSize; runs < 0 || runs%runSize != 0 || runs > maxRuns*runSize || b[0] != cursorVersion {
		return Cursor{}, errCursor
	}
	c := Cursor{log: [8]byte(b[1:]), anchor: logs.DecodeAnchor(b[1+8:])}
	for p := range slices.Chunk(b[cursorSize:], runSize) {
		c.runs = append(c.runs, position{runName(p), binary.BigEndian.Uint32(p[len(runName{}):])})
	}
	return c, nil
}

// MarshalText returns the cursor in base64url. The text of the zero Cursor is empty.
func (c Cursor) MarshalText() ([]byte, error) {
	if c.isZero() {
		return []byte{}, nil
	}
	return base64.RawURLEncoding.AppendEncode(nil, c.encode()), nil
}

// UnmarshalText reads the result of MarshalText, and ignores white space around it.
func (c *Cursor) UnmarshalText(text []byte) error {
	b, err := base64.RawURLEncoding.AppendDecode(nil, bytes.Trim(text, " \t\r\n\uFEFF"))
	if err != nil {
		return errCursor
	}
	var decoded Cursor
	if len(b) > 0 {
		if decoded, err = decodeCursor(b); err != nil {
			return err
		}
	}
	*c = decoded
	return nil
}
