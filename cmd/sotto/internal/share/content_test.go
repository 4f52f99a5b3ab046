//go:build long || medium

package share

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// readerOf returns the content of the messages.
func readerOf(messages ...[]byte) *contentReader {
	return &contentReader{next: func() (byte, []byte, error) {
		if len(messages) == 0 {
			return msgEnd, nil, nil
		}
		m := messages[0]
		messages = messages[1:]
		return m[0], m[1:], nil
	}}
}

func TestOnlyWhatShrinksIsCompressed(t *testing.T) {
	random := make([]byte, chunkSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for kind, content := range map[byte][]byte{msgData: random, msgCompressed: bytes.Repeat([]byte("a line\n"), 1000)} {
		var messages [][]byte
		w := newContentWriter(func(m ...byte) error { messages = append(messages, bytes.Clone(m)); return nil }, newCompressor(noLimit))
		_, _ = w.Write(content)
		require.NoError(t, w.flush())
		require.Len(t, messages, 1)
		assert.Equal(t, kind, messages[0][0])
		got, err := io.ReadAll(readerOf(messages...))
		require.NoError(t, err)
		assert.True(t, bytes.Equal(content, got))
	}
}

func TestCompressionPausesWhileItDoesNotPay(t *testing.T) {
	// attempts returns how many of the last 1,000 messages are compressed, on a link of this many bytes a second.
	attempts := func(c *compressor, rate float64, saved int) (n int) {
		for i := range 2000 {
			size := chunkSize
			if c.skip > 0 {
				c.skip--
			} else {
				c.judge(saved, 400*time.Microsecond)
				size, n = size-saved, n+i/1000
			}
			c.sent(size, time.Duration(float64(size)/rate*1e9))
		}
		return n
	}
	c := newCompressor(noLimit)
	assert.Equal(t, 1000, attempts(c, 16e6, 100<<10))
	assert.Less(t, attempts(c, 2e9, 100<<10), 40, "the link is faster than the compressor")
	assert.Less(t, attempts(c, 16e6, 0), 40, "nothing is saved")
	assert.Equal(t, 1000, attempts(c, 16e6, 100<<10))
	assert.Equal(t, 1000, attempts(newCompressor(func() int64 { return 16e6 }), 2e9, 100<<10), "the link is fast only for a burst")
}

func noLimit() int64 { return 0 }

func FuzzDecompress(f *testing.F) {
	encoder := newCompressor(noLimit).encoder
	block := encoder.EncodeAll(make([]byte, chunkSize), nil)
	f.Add(block)
	f.Add(bytes.Repeat(block, 1000))
	f.Add(encoder.EncodeAll(make([]byte, 64*chunkSize), nil))
	f.Fuzz(func(t *testing.T, frame []byte) {
		r := readerOf(append([]byte{msgCompressed}, frame...))
		n, _ := io.Copy(io.Discard, r)
		assert.LessOrEqual(t, n, int64(chunkSize))
	})
}
