package inbox

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"unicode/utf8"
)

// Key returns the name of a as a public key, if it has the size of one. Whether the name really is a
// key depends on the realm.
func (a Address) Key() (key [32]byte, ok bool) {
	if len(a.Name) != len(key) {
		return key, false
	}
	return [32]byte([]byte(a.Name)), true
}

// Compare orders addresses by realm and then by name, as [cmp.Compare] does.
func (a Address) Compare(b Address) int {
	return cmp.Or(cmp.Compare(a.Realm, b.Realm), cmp.Compare(a.Name, b.Name))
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

// addressJSON is the JSON form of an Address. A name that is not UTF-8 would not survive as a JSON
// string, so it is in Hex instead.
type addressJSON struct {
	Realm Realm
	Name  string
	Hex   string `json:",omitempty"`
}

// MarshalJSON returns {"Realm":…,"Name":…}. A binary name, such as a key, is in a field "Hex".
func (a Address) MarshalJSON() ([]byte, error) {
	if !utf8.ValidString(a.Name) {
		return json.Marshal(addressJSON{Realm: a.Realm, Hex: hex.EncodeToString([]byte(a.Name))})
	}
	return json.Marshal(addressJSON{Realm: a.Realm, Name: a.Name})
}

// UnmarshalJSON reads what MarshalJSON writes.
func (a *Address) UnmarshalJSON(data []byte) error {
	v := addressJSON{Realm: a.Realm, Name: a.Name}
	if err := json.Unmarshal(data, &v); err != nil {
		return err
	}
	if v.Hex != "" {
		name, err := hex.DecodeString(v.Hex)
		if err != nil {
			return fmt.Errorf("inbox: invalid Hex in an address: %w", err)
		}
		v.Name = string(name)
	}
	*a = Address{Realm: v.Realm, Name: v.Name}
	return nil
}
