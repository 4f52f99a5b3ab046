package crypto

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type keyRecord struct {
	Key      PublicKey
	Exchange X25519Key
}

var someKeys = keyRecord{PublicKey{0xab, 31: 1}, X25519Key{0xff, 31: 2}}

func TestKeysAsText(t *testing.T) {
	text, err := json.Marshal(map[PublicKey]keyRecord{someKeys.Key: someKeys})
	require.NoError(t, err)
	assert.Equal(t, fmt.Sprintf(`{"%s":{"Key":"%[1]s","Exchange":"%s"}}`, someKeys.Key, someKeys.Exchange), string(text))
	var decoded map[PublicKey]keyRecord
	require.NoError(t, json.Unmarshal(text, &decoded))
	assert.Equal(t, someKeys, decoded[someKeys.Key])

	var key PublicKey
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.TextVar(&key, "key", PublicKey{}, "")
	require.NoError(t, flags.Parse([]string{"-key", strings.ToUpper(someKeys.Key.String()) + "\r\n"}))
	assert.Equal(t, someKeys.Key, key)
	assert.ErrorIs(t, key.UnmarshalText([]byte("ab")), ErrMalformed)

	var log bytes.Buffer
	slog.New(slog.NewJSONHandler(&log, nil)).Info("", "key", key)
	assert.Contains(t, log.String(), key.String())
}

// The released key types were plain arrays to every encoder.
func TestKeysMarshalledByTheRelease(t *testing.T) {
	released := struct{ Key, Exchange [32]byte }{someKeys.Key, someKeys.Exchange}
	var fromJSON, fromGob keyRecord
	text, err := json.Marshal(released)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &fromJSON))
	assert.Equal(t, someKeys, fromJSON)

	var stream bytes.Buffer
	require.NoError(t, gob.NewEncoder(&stream).Encode(released))
	require.NoError(t, gob.NewDecoder(&stream).Decode(&fromGob))
	assert.Equal(t, someKeys, fromGob)
}

func FuzzKeyJSON(f *testing.F) {
	for _, seed := range []string{`null`, `[1,2]`, `"` + someKeys.Key.String() + `"`, `"` + someKeys.Exchange.String() + `"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, field := range []string{"Key", "Exchange"} {
			var first, second keyRecord
			if json.Unmarshal(fmt.Appendf(nil, `{%q:%s}`, field, value), &first) == nil {
				text, err := json.Marshal(first)
				require.NoError(t, err)
				require.NoError(t, json.Unmarshal(text, &second))
				require.Equal(t, first, second)
			}
		}
	})
}
