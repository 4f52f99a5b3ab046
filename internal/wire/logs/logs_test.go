package logs

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func TestSnapshotChangedIsEncodedAsAnEntry(t *testing.T) {
	reply := Reply{Flags: SnapshotChanged, Roster: [16]byte{1}, Snapshot: [16]byte{2}}
	b := slices.Concat([]byte{8}, reply.Roster[:], make([]byte, 2+8), []byte{0, 0, 0, 16}, reply.Snapshot[:])
	require.Equal(t, b, reply.Append(nil))
	decoded, err := DecodeReply(b)
	require.NoError(t, err)
	require.Equal(t, reply, decoded)

	with := func(i int, v byte) []byte { return slices.Replace(slices.Clone(b), i, i+1, v) }
	for name, bad := range map[string][]byte{
		"no entry": b[:replySize], "short": b[:len(b)-1], "long": append(slices.Clone(b), 0),
		"other flags": with(0, SnapshotChanged|CaughtUp), "seq": with(replySize, 1), "length": with(replySize+entrySize-1, 17),
	} {
		_, err := DecodeReply(bad)
		require.ErrorIs(t, err, ErrMalformed, name)
	}
}

func TestInvitationIsOnlyForRosters(t *testing.T) {
	read := Read{Log: Group{1}.Roster(), Mode: Invitation}
	require.EqualValues(t, 7, read.Mode)
	_, err := DecodeRead(read.Append(nil))
	require.NoError(t, err)
	read.Log[16] = byte(KindFeed)
	_, err = DecodeRead(read.Append(nil))
	require.ErrorIs(t, err, ErrMalformed)
}

// FuzzPayloads checks that what a decoder accepts is encoded as the same bytes.
func FuzzPayloads(f *testing.F) {
	log, anchor := ID{0: 7, 16: byte(KindDocument), 31: 9}, Anchor{5, [16]byte{6}}
	f.Add((&Header{log, 3, anchor}).Append(nil, frame.TypeSnapshot))
	f.Add((&Read{Log: log, Mode: Check, After: anchor, Credit: 1 << 20}).Append(nil))
	f.Add((&Reply{Flags: CaughtUp, Entries: []Entry{{4, make([]byte, 130)}}}).Append(nil))
	f.Add((&Read{Log: log, Mode: Watch, After: anchor, Credit: 1 << 20}).Append(nil))
	f.Add((&Reply{Flags: SnapshotChanged, Snapshot: anchor.ID}).Append(nil))
	f.Add((&Reply{Flags: Last, Code: frame.CodeDenied, Reason: "no"}).Append(nil))
	f.Add((&Read{Log: ID{16: byte(KindFeed)}, Mode: Find, After: anchor, Sender: [32]byte{1}}).Append(nil))
	f.Add((&Delete{make([]byte, 130), []Entry{{4, make([]byte, 140)}}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, typ := range []frame.Type{frame.TypeAppend, frame.TypeSnapshot} {
			if h, rest, err := DecodeHeader(typ, b); err == nil {
				require.Equal(t, b, append(h.Append(nil, typ), rest...))
			}
		}
		if r, err := DecodeRead(b); err == nil {
			require.Equal(t, b, r.Append(nil))
		}
		if d, err := DecodeDelete(b); err == nil {
			require.Equal(t, b, d.Append(nil))
		}
		if r, err := DecodeReply(b); err == nil && r.Code == 0 {
			require.Equal(t, b, r.Append(nil))
		}
	})
}
