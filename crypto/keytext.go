package crypto

import (
	"encoding"
	"encoding/json"
	"fmt"
	"strings"
)

// MarshalText returns the key in hex, which makes that its form in JSON, flag.TextVar and logs.
func (k PublicKey) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads 64 hexadecimal digits in either case, and ignores surrounding space. The
// error wraps [ErrMalformed].
func (k *PublicKey) UnmarshalText(text []byte) error {
	key, err := ParsePublicKey(strings.ToLower(strings.TrimSpace(string(text))))
	if err != nil { // without the text, which could be a misplaced secret
		return fmt.Errorf("%w: a public key must be 64 hexadecimal digits", err)
	}
	*k = key
	return nil
}

// UnmarshalJSON reads a string as UnmarshalText does, or an array of 32 numbers, which is how earlier
// releases were marshalled.
func (k *PublicKey) UnmarshalJSON(data []byte) error { return unmarshalKey(data, k, (*[32]byte)(k)) }

// MarshalText returns the key in base64.
func (k X25519Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads a key in base64, and ignores surrounding space. The error wraps
// [ErrMalformed].
func (k *X25519Key) UnmarshalText(text []byte) error {
	key, err := ParseX25519Key(strings.TrimSpace(string(text)))
	if err != nil {
		return fmt.Errorf("%w: an X25519 key must be 44 characters of base64", err)
	}
	*k = key
	return nil
}

// UnmarshalJSON reads a string as UnmarshalText does, or an array of 32 numbers.
func (k *X25519Key) UnmarshalJSON(data []byte) error { return unmarshalKey(data, k, (*[32]byte)(k)) }

func unmarshalKey(data []byte, asText encoding.TextUnmarshaler, asArray *[32]byte) error {
	if len(data) == 0 || data[0] != '"' {
		return json.Unmarshal(data, asArray)
	}
	var text string
	if err := json.Unmarshal(data, &text); err != nil {
		return err
	}
	return asText.UnmarshalText([]byte(text))
}
