package pool

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/msg"
)

var (
	somePool   = msg.Address{Realm: 1, Name: strings.Repeat("p", poolNameSize)}
	someSender = msg.Address{Realm: 1, Name: strings.Repeat("s", 32)}
)

func TestVersion1(t *testing.T) {
	c := count{due: 2, attempts: 3, losses: 4, dead: poolwire.NotSealed}
	assert.Equal(t, "01"+"0000000000000001"+"0000000000000002"+"00000003"+"04"+"03", hex.EncodeToString(c.encode(1)))
	assert.Equal(t, c, decodeCount(c.encode(1), 1))
	assert.Zero(t, decodeCount(c.encode(1), 2), "it is that of an earlier job")

	key := jobKey{from: someSender, id: msg.ID([]byte("0123456789abcdef"))}
	assert.Equal(t, somePool.Name+"\x01"+someSender.Name+"0123456789abcdef", countKey(somePool, key))
	assert.Equal(t, mark("\x01proof"), newMark([]byte("proof")))
	assert.Equal(t, "\x01\x02frame", string(deadEntry(&inbox.Entry{Data: []byte("frame")}, poolwire.Unreadable).Data))
}

func FuzzStoredFormats(f *testing.F) {
	f.Add(count{due: 5, attempts: 1}.encode(0))
	f.Add([]byte(countKey(somePool, jobKey{from: someSender})))
	f.Add([]byte{formatVersion, byte(poolwire.Exhausted), 7})
	f.Fuzz(func(t *testing.T, b []byte) {
		if c := decodeCount(b, 0); c != (count{}) {
			assert.Equal(t, b, c.encode(0))
		}
		if a, key, ok := parseCountKey(string(b)); ok {
			assert.Equal(t, string(b), countKey(a, key))
		}
		if proof := mark(b).proof(); proof != nil {
			assert.Equal(t, mark(b), newMark(proof))
		}
		if e, reason := revivedEntry(somePool, &inbox.Entry{Data: b}); e != nil {
			assert.Equal(t, b, deadEntry(e, reason).Data)
		}
	})
}
