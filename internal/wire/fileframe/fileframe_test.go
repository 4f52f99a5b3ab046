package fileframe

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/wire"
)

func TestSizes(t *testing.T) {
	for content := 0; content < 1<<30; content += 1 + content/100 {
		require.EqualValues(t, wire.PadUp(HeaderSize+content), PaddedSize(int64(content)))
	}
	assert.EqualValues(t, SealedChunkSize, SealedSize(ChunkSize-HeaderSize))
	assert.EqualValues(t, 1_048_832, SegmentSize)
}

func TestInvalidRequests(t *testing.T) {
	for _, r := range []Request{
		{Op: 0}, {Op: Erase + 1}, {Op: Create, Size: -1}, {Op: Finish}, {Op: Finish, Size: 1, TTL: MaxSize + 1},
		{Op: Segment}, {Op: Segment, Length: SegmentSize + 1}, {Op: Read, Offset: SegmentSize - 1, Length: 2}, {Op: Read, Offset: -1, Length: 1},
	} {
		_, err := DecodeRequest(r.Append(nil))
		assert.ErrorIs(t, err, ErrMalformed, "%+v", r)
	}
}

func FuzzPayloads(f *testing.F) {
	for op := Create; op <= Erase; op++ {
		f.Add((&Request{Op: op, File: [16]byte{1}, Size: 2, TTL: 3, Offset: SegmentSize, Length: 5, Data: []byte{6}}).Append(nil))
	}
	f.Add((&Reply{Last: true, Result: []byte{1}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := DecodeRequest(b); err == nil {
			require.Equal(t, b, r.Append(nil))
			require.True(t, r.Size >= 0 && r.TTL >= 0 && r.Offset >= 0 && r.Length >= 0 && r.Length <= SegmentSize)
		}
		if r, err := DecodeReply(b); err == nil && r.Code == 0 {
			require.Equal(t, b, r.Append(nil))
		}
	})
}
