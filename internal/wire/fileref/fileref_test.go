package fileref

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var example = Ref{Relay: [32]byte{1}, ID: IDOf([16]byte{2}), Key: [32]byte{3}, Hash: [32]byte{4}, Size: 5, Expires: 6}

func withChecksum(b []byte) string {
	return encoding.EncodeToString(binary.BigEndian.AppendUint32(b[:len(b):len(b)], crc32.ChecksumIEEE(b)))
}

func TestDamagedReferences(t *testing.T) {
	text := example.Encode()
	require.Len(t, text, 178)
	for i := range len(text) {
		other := "A"
		if text[i] == 'A' {
			other = "B"
		}
		for _, damaged := range []string{text[:i], text[i+1:], text[:i] + other + text[i+1:]} {
			_, err := Parse("https://relay.example/file/#" + damaged)
			require.ErrorIs(t, err, ErrInvalid, damaged)
		}
	}
	_, err := Parse(withChecksum([]byte{3, 0}))
	assert.ErrorIs(t, err, ErrVersion)
}

func FuzzParse(f *testing.F) {
	once := example
	once.Token = [16]byte{2}
	for _, r := range []Ref{example, once} {
		b, _ := encoding.DecodeString(r.Encode())
		f.Add(b[:len(b)-4])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = Parse(string(b))
		if r, err := Parse(withChecksum(b)); err == nil {
			require.Equal(t, withChecksum(b), r.Encode())
			require.True(t, r.Size >= 0 && r.Expires >= 0)
		}
	})
}
