package relay

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKeysInHexFindTheirSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := [32]byte(bytes.Repeat([]byte{0xab}, 32))
		inHex := Address{Realm: RealmBrep, Name: strings.Repeat("ab", 32)}
		b := newBench(t, &Server{Inbox: memory()}, words{})
		_, err := b.Deliver(t.Context(), b.d, &Message{To: inHex, Data: []byte("hello")})
		require.NoError(t, err)
		assert.True(t, b.Waiting(inHex))
		b.as(string(key[:])).expect("hello")
		assert.True(t, b.Online(inHex))
		assert.True(t, b.Online(KeyAddress(key)))
		assert.Equal(t, 1, b.Kick(Match{Address: inHex}, nil))
		assert.False(t, b.Online(inHex))
	})
}

func TestAddressAsText(t *testing.T) {
	key := [32]byte{0xab, 31: 1}
	a := KeyAddress(key)
	got, ok := a.Key()
	assert.True(t, ok && got == key)
	assert.Equal(t, fmt.Sprintf("1:%x", key), fmt.Sprint(a))
	assert.Equal(t, `2:"é\x1b\u202e"`, Address{Realm: RealmJSON, Name: "é\x1b\u202e"}.String())

	var log bytes.Buffer
	slog.New(slog.NewJSONHandler(&log, nil)).Info("", "address", a)
	assert.Contains(t, log.String(), a.String())
}
