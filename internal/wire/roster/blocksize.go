package roster

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/frame"
)

// The largest parts of a valid key block.
const (
	// A nonce, the log keys with their epochs, and a tag.
	maxEarlierSize = 12 + maxBlockKeys*(4+len(LogKey{})) + 16

	// A header, the head of a SEALED payload, X-Wing's encapsulated key, the padded group key, and a tag.
	maxKeyFrameSize = frame.BrepHeaderSize + 41 + 1120 + 60 + 16
)

// ErrBlockSize is wrapped by the errors of CheckKeyBlock for a block that has more than its members need.
var ErrBlockSize = errors.New("the roster's key block is larger than a valid one")

// CheckKeyBlock parses the key block, and returns an error if it is larger than any that a client makes for these
// members. Anybody can list a key on a roster, so this bounds what a stranger can make that key download.
func (r *Roster) CheckKeyBlock() (*KeyBlock, error) {
	block, err := ParseKeyBlock(r.KeyBlock)
	if err != nil {
		return nil, fmt.Errorf("%w: its key block cannot be parsed", ErrMalformed)
	}
	if len(block.earlier) > maxEarlierSize {
		return nil, fmt.Errorf("%w: it has more than %d log keys", ErrBlockSize, maxBlockKeys)
	}
	size := 4 + len(block.earlier)
	for to, sealed := range block.Frames {
		if !r.Has(to) {
			return nil, fmt.Errorf("%w: it has a frame for a key that is not listed", ErrBlockSize)
		}
		if len(sealed) > maxKeyFrameSize {
			return nil, fmt.Errorf("%w: it has a frame of more than %d bytes", ErrBlockSize, maxKeyFrameSize)
		}
		size += 2 + len(sealed)
	}
	if size != len(r.KeyBlock) { // Frames has only the last for each key
		return nil, fmt.Errorf("%w: it has several frames for one key", ErrBlockSize)
	}
	return block, nil
}
