// Package logsource gives network addresses the pseudonyms under which a relay records their share of the
// room for logs. It is separate from package logspace because the core links no cryptography.
package logsource

import (
	"crypto/sha256"
	"net/netip"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// Of returns the pseudonym of a relay.Source. A plain hash of an IP address could be reversed by trying
// all addresses. This is the hash of a signature, which only the relay can make, and which is always the same.
func Of(relay *crypto.Identity, source netip.Prefix) logspace.Source {
	signature := relay.Sign(source.AppendTo([]byte(label.LogSource)))
	sum := sha256.Sum256(signature[:])
	return logspace.Source(sum[:])
}
