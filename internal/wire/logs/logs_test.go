package logs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

// FuzzPayloads checks that what a decoder accepts is encoded as the same bytes.
func FuzzPayloads(f *testing.F) {
	log, anchor := ID{0: 7, 16: byte(KindDocument), 31: 9}, Anchor{5, [16]byte{6}}
	f.Add((&Header{log, 3, anchor}).Append(nil, frame.TypeSnapshot))
	f.Add((&Read{log, Check, anchor, 1 << 20}).Append(nil))
	f.Add((&Reply{Flags: CaughtUp, Entries: []Entry{{4, make([]byte, 130)}}}).Append(nil))
	f.Add((&Reply{Flags: Last, Code: frame.CodeDenied, Reason: "no"}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, typ := range []frame.Type{frame.TypeAppend, frame.TypeSnapshot} {
			if h, rest, err := DecodeHeader(typ, b); err == nil {
				require.Equal(t, b, append(h.Append(nil, typ), rest...))
			}
		}
		if r, err := DecodeRead(b); err == nil {
			require.Equal(t, b, r.Append(nil))
		}
		if r, err := DecodeReply(b); err == nil && r.Code == 0 {
			require.Equal(t, b, r.Append(nil))
		}
	})
}
