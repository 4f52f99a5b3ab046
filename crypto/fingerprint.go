package crypto

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wordlist"
)

// Fingerprint returns six words, separated by spaces, for people to compare keys by (native.md
// "Sealing"). The words hold 66 bits. That is enough to resist a key that was made to match a given
// fingerprint, but they must not be used as a unique name for the key.
func (k PublicKey) Fingerprint() string {
	h := sha256.Sum256(append([]byte(label.Fingerprint), k[:]...))
	words := wordlist.All()
	picked := make([]string, 6)
	for i := range picked {
		// 11 bits from bit 11·i on lie within the 4 bytes around them.
		bit := 11 * i
		four := binary.BigEndian.Uint32(h[bit/8:])
		picked[i] = words[four>>(32-11-bit%8)&0x7ff]
	}
	return strings.Join(picked, " ")
}
