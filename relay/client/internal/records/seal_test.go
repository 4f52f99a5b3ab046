package records

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
)

func newSealer(t *testing.T, id *crypto.Identity) sealer {
	vault, err := id.RecordVault()
	require.NoError(t, err)
	return sealer{identity: id, vault: vault, now: time.Now}
}

func TestSealBindsTheIDAndTheVersion(t *testing.T) {
	s := newSealer(t, testenv.NumberedIdentity(1))
	r := s.seal(strings.Repeat("n", 255), make([]byte, MaxData), 0)
	require.LessOrEqual(t, len(r.sealed), recordwire.MaxSize)
	opened, err := s.open(r.id, r.version, r.sealed)
	require.NoError(t, err)
	require.Equal(t, r, opened)
	_, err = s.open(recordwire.ID{1}, r.version, r.sealed)
	require.ErrorIs(t, err, crypto.ErrOpen)
	_, err = s.open(r.id, recordwire.Version{1}, r.sealed)
	require.ErrorIs(t, err, crypto.ErrOpen)
}

func TestCapacityKeepsTheSealedSize(t *testing.T) {
	s := newSealer(t, testenv.NumberedIdentity(1))
	for size := 1; size < MaxData; size *= 3 {
		sealedSize := len(s.seal("name", make([]byte, size), 0).sealed)
		require.Len(t, s.seal("name", make([]byte, capacity("name", sealedSize)), 0).sealed, sealedSize)
	}
}

// The SDK's tests read the same file.
func TestVector(t *testing.T) {
	file, err := os.ReadFile("testdata/vector.json")
	require.NoError(t, err)
	var v struct {
		Seed, Sealed recordwire.Data
		Name, Text   string
		ID           recordwire.ID
		Version      recordwire.Version
	}
	require.NoError(t, json.Unmarshal(file, &v))
	id, err := crypto.IdentityFromSeed(v.Seed)
	require.NoError(t, err)
	s := newSealer(t, id)
	r, err := s.open(v.ID, v.Version, v.Sealed)
	require.NoError(t, err)
	require.Equal(t, []string{v.Name, v.Text}, []string{r.name, string(r.data)})
	again := s.seal(r.name, r.data, 0)
	require.Equal(t, v.ID, again.id)
	require.Len(t, again.sealed, len(v.Sealed))
}

func FuzzPlaintext(f *testing.F) {
	f.Add(encodePlaintext("name", []byte("data")))
	f.Add([]byte{format, 255, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		name, data, err := decodePlaintext(b)
		if err == nil {
			size := framingSize + len(name) + len(data)
			require.Equal(t, b[:size], encodePlaintext(name, data)[:size])
		}
	})
}
