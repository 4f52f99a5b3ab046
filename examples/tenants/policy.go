package main

import (
	"context"
	"net/http"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// A user is what the service's login establishes.
type user struct{ name, tenant string }

type userKey struct{}

// withLogin stands for the service's own middleware, which knows nothing of the relay.
func withLogin(sessions map[string]user, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cookie, err := r.Cookie("session"); err == nil {
			if u, ok := sessions[cookie.Value]; ok {
				r = r.WithContext(context.WithValue(r.Context(), userKey{}, u))
			}
		}
		next.ServeHTTP(w, r)
	})
}

// A directory records which user each address belongs to. A real service keeps it in its database,
// or nobody could write to an offline colleague after a restart.
type directory struct{ owners sync.Map }

// entry returns the same address for a key in brep and in the mailbox.
func entry(a relay.Address) relay.Address {
	if a.Realm == relay.RealmMailbox {
		a.Realm = relay.RealmBrep
	}
	return a
}

// register gives an unused address to u, and reports whether u has the address.
func (d *directory) register(a relay.Address, u user) bool {
	owner, _ := d.owners.LoadOrStore(entry(a), u)
	return owner == u
}

func (d *directory) inTenant(a relay.Address, tenant string) bool {
	owner, ok := d.owners.Load(entry(a))
	return ok && owner.(user).tenant == tenant
}

// Known implements mailbox.Contacts. It does for the mailbox what Claim does for sessions.
func (d *directory) Known(ctx context.Context, key crypto.PublicKey) (bool, error) {
	return d.register(relay.KeyAddress(key), ctx.Value(userKey{}).(user)), nil
}

var (
	errNoLogin     = &relay.Refusal{Code: relay.CodeNotAuthenticated, Reason: "log in first"}
	errOtherUser   = &relay.Refusal{Code: relay.CodeDenied, Reason: "another user has this address"}
	errOtherTenant = &relay.Refusal{Code: relay.CodeDenied, Reason: "not of your tenant"}
)

// tenantPolicy returns a policy under which users reach only their own tenant.
func tenantPolicy(users *directory) relay.Policy {
	// Rooms, topics and games must be named "TENANT/...".
	ownName := func(c relay.ConnInfo, name relay.Address) error {
		if u, ok := c.Principal.(user); !ok || !strings.HasPrefix(name.Name, u.tenant+"/") {
			return errOtherTenant
		}
		return nil
	}
	join := func(_ context.Context, i relay.JoinInfo) error { return ownName(i.Conn, i.Group) }

	return relay.Policy{
		Connect: func(ctx context.Context, _ relay.ConnInfo) error {
			if ctx.Value(userKey{}) == nil {
				return errNoLogin
			}
			return nil
		},
		Claim: func(ctx context.Context, i relay.ClaimInfo) (relay.Grant, error) {
			u := ctx.Value(userKey{}).(user)
			if !users.register(i.Address, u) {
				return relay.Grant{}, errOtherUser
			}
			return relay.Grant{Principal: u}, nil
		},
		Send: func(ctx context.Context, i relay.SendInfo) error {
			if !users.inTenant(i.To, ctx.Value(userKey{}).(user).tenant) { // the mailbox has no Principal
				return errOtherTenant
			}
			return nil
		},
		Publish: func(_ context.Context, i relay.SendInfo) error { return ownName(i.Conn, i.To) },
		Join:    join, Subscribe: join, Match: join,
	}
}
