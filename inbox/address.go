package inbox

import (
	"encoding/hex"
	"log/slog"
	"strconv"
	"unicode/utf8"
)

// Key returns the name of a as a public key, if it has the size of one. Only the realm says whether
// it is one.
func (a Address) Key() (key [32]byte, ok bool) {
	if len(a.Name) != len(key) {
		return key, false
	}
	return [32]byte([]byte(a.Name)), true
}

// String returns the realm's number and the name, as in 2:"alice". A binary name, such as a key, is
// in hex and unquoted. The result is safe for logs and terminals.
func (a Address) String() string {
	prefix := strconv.Itoa(int(a.Realm)) + ":"
	if !utf8.ValidString(a.Name) {
		return prefix + hex.EncodeToString([]byte(a.Name))
	}
	return prefix + strconv.Quote(a.Name)
}

// LogValue makes package slog use String.
func (a Address) LogValue() slog.Value { return slog.StringValue(a.String()) }
