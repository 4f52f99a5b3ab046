package filestore

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// Version 1 of the record and of the segments' names, which later releases must still read.
const storedRecord = "0102" + "000000006b49d200" + "0000000000200200" + "f0f1f2f3f4f5f6f7" + "5051525354555657"

func TestStoredFormat(t *testing.T) {
	b, _ := hex.DecodeString(storedRecord)
	r, err := decodeRecord(b)
	require.NoError(t, err)
	require.Equal(t, record{complete, 1_800_000_000, 2_097_664, [8]byte(b[18:]), Source([]byte("PQRSTUVW"))}, r)
	require.Equal(t, "f0f1f2f3f4f5f6f7/ab000000000000000000000000000000/1", r.segmentAt([16]byte{0xab}, r.size-1))
}

func FuzzRecord(f *testing.F) {
	b, _ := hex.DecodeString(storedRecord)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeRecord(b); err == nil {
			require.Equal(t, b, r.encode())
			require.Positive(t, r.usage().Bytes)
		}
	})
}
