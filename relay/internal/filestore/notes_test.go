package filestore

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Version 1 of a note, which later releases must still read.
const storedNote = "01" + "ab000000000000000000000000000000000000000000000000000000000000cd" + "000001a3185c5007"

func TestStoredNote(t *testing.T) {
	b, _ := hex.DecodeString(storedNote)
	require.Equal(t, Note{Uploader: Key{0: 0xab, 31: 0xcd}, Time: time.UnixMilli(1_800_000_000_007).UTC()}, decodeNote(b))
	b[0]++
	require.False(t, decodeNote(b).IsKnown())
}

func FuzzNote(f *testing.F) {
	b, _ := hex.DecodeString(storedNote)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if note := decodeNote(b); note.IsKnown() {
			require.Equal(t, b, note.encode())
			_, err := note.Time.MarshalJSON()
			require.NoError(t, err)
		}
	})
}
