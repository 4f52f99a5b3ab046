package recordwire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzDecode(f *testing.F) {
	f.Add((&Message{Type: PutVerb, ID: ID{1}, Replaces: Version{2}, Version: Version{3}, Data: Data("sealed")}).Encode())
	f.Add((&Message{Type: ListVerb, Records: map[ID]Version{{1}: {2}}}).Encode())
	f.Add([]byte(`{"t":"get_record","id":"00"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			return
		}
		again, err := Decode(m.Encode())
		require.NoError(t, err)
		require.Equal(t, m.Encode(), again.Encode())
	})
}
