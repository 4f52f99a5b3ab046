//go:build long || medium

package mail

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/relay/client"
)

// A changingFile has its next version after each read.
type changingFile struct{ versions []string }

func (f *changingFile) ReadAt(b []byte, offset int64) (int, error) {
	r := strings.NewReader(f.versions[0])
	if len(f.versions) > 1 {
		f.versions = f.versions[1:]
	}
	return r.ReadAt(b, offset)
}

func TestReadTwice(t *testing.T) {
	for versions, want := range map[string]error{
		"old": nil, "old older": nil,
		"old new": client.ErrFileChanged, "old o": client.ErrFileChanged, "o old": client.ErrFileChanged, "o": client.ErrFileChanged,
	} {
		data, err := readTwice(&changingFile{strings.Fields(versions)}, 3)
		if assert.Equal(t, want, err, versions); want == nil {
			assert.Equal(t, "old", string(data))
		}
	}
}
