package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

func FuzzAppend(f *testing.F) {
	record := encodeAppend(logs.ID{1}, []byte("body"))
	f.Add(record)
	f.Add(record[:appendHead-1])
	f.Add(append([]byte{appendVersion + 1}, record[1:]...))
	f.Fuzz(func(t *testing.T, b []byte) {
		if log, body, err := decodeAppend(b); err == nil {
			require.Equal(t, b, encodeAppend(log, body))
		}
	})
}
