package fields

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestReaderReturnsZerosOnceAFieldIsMissing(t *testing.T) {
	r := Reader{Rest: []byte{1, 2, 3, 4, 5, 6}}
	assert.EqualValues(t, 1, r.Uint8())
	assert.EqualValues(t, 0x0203, r.Uint16())
	assert.False(t, r.Failed)
	assert.Zero(t, r.Uint32())
	assert.Zero(t, r.Uint8(), "the bytes that are left are not read")
	assert.True(t, r.Failed)
}

func FuzzDecodeHex(f *testing.F) {
	for _, text := range []string{"", "00ff", "00FF", "00f", "00ff00", "00fg"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var got [2]byte
		want, err := hex.DecodeString(text)
		ok := DecodeHex(got[:], text)
		assert.Equal(t, err == nil && len(want) == len(got), ok)
		assert.True(t, !ok || bytes.Equal(want, got[:]))
	})
}
