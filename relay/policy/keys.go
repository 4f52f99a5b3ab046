package policy

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// A keySet is not changed once it is in use.
type keySet map[crypto.PublicKey]struct{}

func (s keySet) has(a relay.Address) bool {
	if a.Realm != relay.RealmBrep || len(a.Name) != len(crypto.PublicKey{}) {
		return false
	}
	_, ok := s[crypto.PublicKey([]byte(a.Name))]
	return ok
}

// allow returns the policy for the set that current returns at the time.
func allow(current func() keySet) relay.Policy {
	check := func(a relay.Address) error {
		if !current().has(a) {
			return &relay.Refusal{Code: relay.CodeDenied, Reason: "this key may not log in here"}
		}
		return nil
	}
	return relay.Policy{
		Claim: func(_ context.Context, c relay.ClaimInfo) (relay.Grant, error) {
			if c.Weak { // another relay may have passed the login on
				return relay.Grant{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "a listed key needs handshake v2"}
			}
			return relay.Grant{}, check(c.Address)
		},
		Push: func(_ context.Context, p relay.PushInfo) error { return check(p.To) },
	}
}
