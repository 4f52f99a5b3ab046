package access

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/sotto-relay/sotto/relay"
)

// A relay.Permit.Sponsor is stored with each guest, in one of these forms:
const (
	keySponsor   = "key-v1:"   // and the key in hex
	tokenSponsor = "token-v1:" // and the token's SHA-256 in hex, a colon, and its TokenID
)

// sponsorOfKey returns the Sponsor of a listed key, or "" in a dialect that cannot invite.
func sponsorOfKey(a relay.Address) string {
	if a.Realm != relay.RealmBrep {
		return ""
	}
	return keySponsor + hex.EncodeToString([]byte(a.Name))
}

// AuthenticateSponsor implements relay.Server.AuthenticateSponsor. It admits the guests of a key or a token for as long as
// that is listed.
func (a *Authenticator) AuthenticateSponsor(ctx context.Context, sponsor string) (relay.Permit, error) {
	if text, ok := strings.CutPrefix(sponsor, keySponsor); ok {
		key, _ := hex.DecodeString(text)
		if a.listsKey(ctx, &relay.Credentials{Address: relay.Address{Realm: relay.RealmBrep, Name: string(key)}}) {
			return relay.Permit{}, nil
		}
	}
	if text, ok := strings.CutPrefix(sponsor, tokenSponsor); ok {
		text, tokenID, _ := strings.Cut(text, ":")
		hash, _ := hex.DecodeString(text)
		for _, list := range a.tokens {
			if len(hash) != sha256.Size {
				break
			}
			if subject, ok := list.subject([sha256.Size]byte(hash)); ok {
				return relay.Permit{Subject: subject, TokenID: tokenID}, nil
			}
		}
	}
	return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "the sponsor is no longer listed"}
}
