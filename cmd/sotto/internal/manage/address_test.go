//go:build long || medium

package manage

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestParseTarget(t *testing.T) {
	id, err := crypto.IdentityFromSeed(bytes.Repeat([]byte{24}, 32)) // its key begins with 53470962
	require.NoError(t, err)
	key, x25519 := id.String(), id.X25519().Public()
	decimal := strings.Repeat("12345678", 7) + "00000005" // a whole key is never taken for a session id
	pairing := crypto.Pairing{Key: id.Public(), Host: "relay.example", Path: "/brep", Relay: id.Public()}
	for text, want := range map[string]string{
		key: "brep:" + key, "0x" + strings.ToUpper(key): "brep:" + key, pairing.String(): "brep:" + key, "Mailbox:" + key: "mailbox:" + key,
		x25519.String(): "json:" + x25519.Address(), "bob": "json:bob", "json:17": "json:17", "json:a b": `json:"a b"`,
		decimal: "brep:" + decimal, key[:8]: "53470962",
		"17": "17", "3-17": "3-17", "192.0.2.7": "192.0.2.7/32", "192.0.2.7:443": "192.0.2.7/32", "::ffff:192.0.2.7": "192.0.2.7/32",
		"[2001:db8::1]:443": "2001:db8::1/128", "fe80::1%eth0": "fe80::1/128", "10.0.0.0/8": "10.0.0.0/8",
	} {
		who, err := parseTarget(text)
		if assert.NoError(t, err, text) {
			assert.Equal(t, want, showTarget(who, showAddress))
		}
	}
	for _, text := range []string{"", "0", "5347096a", key[:63], decimal[:63], "g" + key[1:], "brep:bob", "json:", "192.0.2", "192.0.2.256", "192.0.2.*", "10.0.0.1/8", "10.0.0.0/33", "2001:db8:::1"} {
		_, err := parseTarget(text)
		assert.Error(t, err, text)
	}
}

// FuzzAddressNotation checks that what is printed for an address is harmless and reads back as it.
func FuzzAddressNotation(f *testing.F) {
	for _, name := range []string{"bob", "a b", "\x1b[2J", "\u009b\u202e", "\xff", `"quoted"`, `a\nb`, "nul\x00", " padded ", "::1", "192.0.2.7"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if who, err := parseTarget(name); err == nil && who.Network != (netip.Prefix{}) {
			require.Equal(t, who.Network.Masked(), who.Network)
		}
		for _, realm := range []relay.Realm{relay.RealmJSON, 200} {
			a := inbox.Address{Realm: realm, Name: name}
			require.Equal(t, console.Printable(showAddress(a)), showAddress(a))
			require.NotContains(t, showAddress(a), "\t")
			for _, text := range []string{showAddress(a), addressInJSON(a)} {
				if who, err := parseTarget(text); name != "" {
					require.NoError(t, err)
					require.Equal(t, admin.Target{Address: a}, who, text)
				}
			}
		}
	})
}
