package history

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// An entryID is version u8 ‖ end of the log's ID 5 ‖ frame ID 16 ‖ run 8.
type entryID [30]byte

const (
	idVersion = 1
	idFrameAt = 6
	idRunAt   = idFrameAt + 16
)

// ErrInvalidID means that a text is not the ID of an entry, or is that of an entry in another log.
var ErrInvalidID = errors.New("history: invalid ID")

var (
	errID      = fmt.Errorf("%w: not the ID of an entry; pass Entry.ID or Pending.ID unchanged", ErrInvalidID)
	errOtherID = fmt.Errorf("%w: the ID is that of an entry in another log", ErrInvalidID)
)

// frameID returns the ID with which an entry is sent. It is the same after a restart, so the relay recognizes a
// repeat. A run's IDs count up, which lets the relay check for one in a single place of its index.
func frameID(c counter) (id [16]byte) {
	copy(id[:], c.run[:12])
	binary.BigEndian.PutUint32(id[12:], c.number)
	return id
}

func newEntryID(log logs.ID, run [8]byte, c counter) (id entryID) {
	frame := frameID(c)
	id[0] = idVersion
	copy(id[1:], log[len(log)-(idFrameAt-1):])
	copy(id[idFrameAt:], frame[:])
	copy(id[idRunAt:], run[:])
	return id
}

func parseEntryID(log logs.ID, text string) (entryID, error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) != len(entryID{}) {
		return entryID{}, errID
	}
	return entryID(b), entryID(b).check(log)
}

func (id entryID) check(log logs.ID) error {
	switch {
	case id[0] != idVersion:
		return errID
	case string(id[1:idFrameAt]) != string(log[len(log)-(idFrameAt-1):]):
		return errOtherID
	}
	return nil
}

// A runPrefix is the part of a run's name that an ID has.
type runPrefix [12]byte

func (id entryID) run() runPrefix { return runPrefix(id[idFrameAt:]) }
func (id entryID) number() uint32 { return binary.BigEndian.Uint32(id[idRunAt-4:]) }

func (id entryID) isBy(author crypto.PublicKey) bool {
	name := nameRun(author, [8]byte(id[idRunAt:]))
	return runPrefix(name[:]) == id.run()
}

func (id entryID) String() string { return base64.RawURLEncoding.EncodeToString(id[:]) }
