package history

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

const (
	cursorHeadSize = 1 + 8 + logs.AnchorSize
	counterSize    = len(runName{}) + 4
	timeSize       = 6
	positionSize   = counterSize + len(authorTag{}) + 2*timeSize
)

var errCursor = errors.New("history: the cursor is damaged or from a newer release; read from the zero Cursor instead")

// A Cursor is a position in a log. The zero Cursor is the start. It is immutable and holds no secret. It marshals as
// text of about 500 bytes, and 55 more for each writer, or up to 3 KB more after many sessions have written at once.
// That of a document grows with all its sessions, up to 28 KB.
type Cursor struct {
	log    logTag
	anchor logs.Anchor
	progress
}

// A logTag is the end of a log's ID.
type logTag [8]byte

func tagOf(id logs.ID) logTag { return logTag(id[len(id)-len(logTag{}):]) }

func (c Cursor) isZero() bool { return c.anchor == logs.Anchor{} && len(c.recent)+len(c.older) == 0 }

func (c Cursor) appendHead(version byte) []byte {
	return c.anchor.Append(append([]byte{version}, c.log[:]...))
}

func (c counter) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(append(b, c.run[:]...), c.number)
}

func decodeCounter(b []byte) counter {
	return counter{runName(b), binary.BigEndian.Uint32(b[len(runName{}):])}
}

func appendTime(b []byte, t uint64) []byte {
	return append(b, binary.BigEndian.AppendUint64(nil, t)[8-timeSize:]...)
}

func decodeShortTime(b []byte) uint64 {
	return uint64(binary.BigEndian.Uint16(b))<<32 | uint64(binary.BigEndian.Uint32(b[2:]))
}

// encodeV1 returns the format of snapshots, which readers of all releases understand.
func (c Cursor) encodeV1() []byte {
	b := c.appendHead(1)
	for _, run := range c.counters() {
		b = run.append(b)
	}
	return b
}

func decodeCursorV1(b []byte) (Cursor, error) {
	if size := len(b) - cursorHeadSize; size < 0 || size%counterSize != 0 || size > maxRuns*counterSize || b[0] != 1 {
		return Cursor{}, errCursor
	}
	c := Cursor{log: logTag(b[1:]), anchor: logs.DecodeAnchor(b[1+len(logTag{}):])}
	for run := range slices.Chunk(b[cursorHeadSize:], counterSize) {
		c.older = append(c.older, decodeCounter(run))
	}
	c.partial = len(c.older) == maxRuns
	return c, nil
}

func (c Cursor) encode() []byte {
	b := append(c.appendHead(2), 0)
	if c.partial {
		b[cursorHeadSize] = 1
	}
	b = binary.BigEndian.AppendUint16(appendTime(b, c.claimed), uint16(len(c.recent)))
	for _, p := range c.recent {
		b = appendTime(appendTime(append(p.append(b), p.author[:]...), p.time), p.horizon)
	}
	for _, run := range c.older {
		b = run.append(b)
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func decodeCursor(b []byte) (Cursor, error) {
	const fixedSize = cursorHeadSize + 1 + timeSize + 2
	end := len(b) - crc32.Size
	if end < fixedSize || b[0] != 2 {
		return decodeCursorV1(b) // No cursor of version 2 has the length of a cursor of version 1.
	}
	recentEnd := fixedSize + positionSize*int(binary.BigEndian.Uint16(b[fixedSize-2:]))
	if crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) || b[cursorHeadSize] > 1 ||
		recentEnd > end || (end-recentEnd)%counterSize != 0 {
		return Cursor{}, errCursor
	}
	c := Cursor{log: logTag(b[1:]), anchor: logs.DecodeAnchor(b[1+len(logTag{}):])}
	c.partial, c.claimed = b[cursorHeadSize] == 1, decodeShortTime(b[cursorHeadSize+1:])
	for p := range slices.Chunk(b[fixedSize:recentEnd], positionSize) {
		times := p[positionSize-2*timeSize:]
		c.recent = append(c.recent, position{decodeCounter(p), authorTag(p[counterSize:]), decodeShortTime(times), decodeShortTime(times[timeSize:])})
	}
	for run := range slices.Chunk(b[recentEnd:end], counterSize) {
		c.older = append(c.older, decodeCounter(run))
	}
	if len(c.recent) > maxRecent || len(c.recent)+len(c.older) > maxRuns {
		return Cursor{}, errCursor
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

// UnmarshalText reads the result of MarshalText, and ignores white space around it. It refuses damaged text.
func (c *Cursor) UnmarshalText(text []byte) error {
	b, err := base64.RawURLEncoding.Strict().AppendDecode(nil, bytes.Trim(text, " \t\r\n\uFEFF"))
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
