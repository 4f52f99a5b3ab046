package roster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// groupKey returns a fixed key for the group of draft, since the fuzzer's processes share their inputs.
func groupKey(t testing.TB, epoch byte) *crypto.GroupKey {
	b := [52]byte{0: 9, 19: epoch, 20: epoch}
	key, err := crypto.ParseGroupKey(b[:])
	require.NoError(t, err)
	return key
}

func FuzzParseContent(f *testing.F) {
	f.Add(Content(groupKey(f, 7), nil).Data)
	f.Add(Content(groupKey(f, 7), signed(f, func(*Roster) {})).Data)
	f.Add(Content(groupKey(f, 7), signed(f, func(r *Roster) { r.Admins = SignAdmins(owner, crypto.GroupID{8}, 1, r.Admins.Keys) })).Data)
	f.Fuzz(func(t *testing.T, b []byte) {
		key, r, err := ParseContent(b)
		if err != nil {
			return
		}
		again := Content(key, r).Data
		if r != nil {
			require.Equal(t, key.ID(), r.Admins.Group)
			again = append(again, r.KeyBlock...)
		}
		require.Equal(t, b, again)
	})
}

func FuzzParseEvidence(f *testing.F) {
	r, removals := signed(f, func(*Roster) {}), []Removal{{crypto.PublicKey{1}, 2}}
	valid := Evidence(r, removals).Data
	parsed, got, err := ParseEvidence(valid)
	require.NoError(f, err)
	require.Equal(f, r.ID, parsed.ID)
	require.Equal(f, removals, got)
	f.Add(valid)
	f.Add(Supply(groupKey(f, 7), owner.Public()).Data)
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, removals, err := ParseEvidence(b); err == nil {
			require.True(t, IsEvidence(b))
			require.Equal(t, b, Evidence(r, removals).Data)
		}
		if key, owner, ok := ParseSupply(b); ok {
			require.Equal(t, b, Supply(key, owner).Data)
		}
	})
}

func FuzzParseSignal(f *testing.F) {
	prefix, content := Signal{Leave, logs.Group{1}, 7}.Encode()
	f.Add(prefix, content.Data)
	f.Add([]byte("file"), content.Data)
	f.Fuzz(func(t *testing.T, idPrefix, data []byte) {
		var id [16]byte
		copy(id[:], idPrefix)
		if s, ok := ParseSignal(id, crypto.Content{Type: crypto.FileControl, Data: data}); ok {
			prefix, content := s.Encode()
			require.Equal(t, id[:len(prefix)], prefix)
			require.Equal(t, data, content.Data)
		}
	})
}

func FuzzParseLogKeys(f *testing.F) {
	f.Add(LogKeys{{1, LogKey{1}}, {7, LogKey{2}}}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if keys, err := ParseLogKeys(b); err == nil {
			again, err := ParseLogKeys(keys.Append(nil))
			require.NoError(t, err)
			require.Equal(t, keys, again)
			require.LessOrEqual(t, len(keys), maxLogKeys)
		}
	})
}

func FuzzParseKeyBlock(f *testing.F) {
	group, key, to := logs.Group{1}, groupKey(f, 7), member.Public()
	want := LogKeys{{1, LogKey{1}}, {7, DeriveLogKey(key)}}
	block := NewKeyBlock(group, key, want)
	block.Frames[to] = (&frame.Brep{Type: frame.TypeSealed, Payload: to[:]}).Append(nil)
	f.Add(block.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		block, err := ParseKeyBlock(b)
		if err != nil {
			return
		}
		again, err := ParseKeyBlock(block.Encode())
		require.NoError(t, err)
		require.Equal(t, block, again)
		if keys, err := block.Open(group, key); err == nil {
			require.Equal(t, want, keys)
		}
	})
}

func FuzzParseMove(f *testing.F) {
	m := &Move{Owner: owner.Public(), From: crypto.PublicKey{1}, To: crypto.PublicKey{2}, Serial: 2, URL: "wss://new.example"}
	valid := m.Sign(owner)
	parsed, err := ParseMove(valid)
	require.NoError(f, err)
	require.Equal(f, m, parsed)
	f.Add(valid)
	f.Add(valid[:len(valid)-1])
	f.Add(append(m.Sign(owner), 0))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := ParseMove(b); err == nil {
			require.Equal(t, valid, b)
		}
	})
}
