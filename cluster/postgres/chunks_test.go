package postgres

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
)

func assemble(a *assembler, chunks ...string) (events []cluster.Event) {
	for _, chunk := range chunks {
		if e, ok := a.add(chunk); ok {
			events = append(events, e)
		}
	}
	return events
}

// Nodes of different releases share a bus.
func TestChunkFormat(t *testing.T) {
	assert.Equal(t, []string{"1 7 2 0 3 YWJj"}, appendChunks(nil, 7, 2, []byte("abc")))
	assert.Equal(t, "1 7 0 5925 5926 AA==", appendChunks(nil, 7, 0, make([]byte, chunkSize+1))[1])
	assert.Equal(t, []cluster.Event{{From: 7, Gone: true}}, assemble(new(assembler), "1 7 0 0 0 "))
}

func TestChunksRoundTrip(t *testing.T) {
	for _, size := range []int{1, chunkSize - 1, chunkSize, chunkSize + 1, 2 * chunkSize, 1 << 20} {
		payload := bytes.Repeat([]byte("0123456"), size)[:size]
		chunks := appendChunks(nil, math.MaxInt64, math.MaxInt32, payload)
		for _, chunk := range chunks {
			require.Less(t, len(chunk), 8000)
		}
		require.Equal(t, []cluster.Event{{From: math.MaxInt64, Payload: payload}}, assemble(new(assembler), chunks...))
	}
}

var malformedChunks = []string{
	"", "hello", "1", "2 7 0 0 3 YWJj", "1 0 0 0 3 YWJj", "1 -7 0 0 3 YWJj", "1 7 0 0 4 YWJj", "1 7 0 0 2 YWJj",
	"1 7 0 0 3 YW!j", "1 7 0 3 6 YWJj", "1 7 0 0 0 YWJj", "1 7 0 0 0", "1 7 0 0 99999999999999999999 YWJj",
}

func TestMalformedChunksAreIgnored(t *testing.T) {
	assert.Empty(t, assemble(new(assembler), malformedChunks...))
	payload := make([]byte, 3*chunkSize)
	c, other := appendChunks(nil, 7, 0, payload), appendChunks(nil, 8, 0, payload)
	assert.Empty(t, assemble(new(assembler), c[0], c[2], c[2]))
	assert.Empty(t, assemble(new(assembler), c[0], other[1], other[2]))
	assert.Equal(t, []cluster.Event{{From: 8, Payload: payload}}, assemble(new(assembler), slices.Concat(c[:2], other, c[2:])...))
}

func FuzzAssembler(f *testing.F) {
	f.Add(strings.Join(malformedChunks, "\n"))
	f.Add(strings.Join(appendChunks(nil, 7, 0, make([]byte, chunkSize+1)), "\n"))
	f.Fuzz(func(t *testing.T, text string) {
		a := new(assembler)
		for _, e := range assemble(a, strings.Split(text, "\n")...) {
			require.Positive(t, e.From)
			require.Equal(t, e.Gone, e.Payload == nil)
			require.Less(t, len(e.Payload), len(text))
		}
		require.LessOrEqual(t, cap(a.payload), 32*len(text))
		payload := []byte(text + "x") // whatever came before, the next event arrives
		require.Equal(t, []cluster.Event{{From: 1, Payload: payload}}, assemble(a, appendChunks(nil, 1, 0, payload)...))
	})
}
