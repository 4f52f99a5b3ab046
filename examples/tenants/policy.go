package main

import (
	"context"
	"net/http"
	"strings"
	"sync"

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

var (
	errNoLogin     = &relay.Refusal{Code: relay.CodeNotAuthenticated, Reason: "log in first"}
	errOtherTenant = &relay.Refusal{Code: relay.CodeDenied, Reason: "not of your tenant"}
)

// tenantPolicy returns a policy under which users reach only their own tenant.
func tenantPolicy() relay.Policy {
	var owners sync.Map // from relay.Address to user; a real service keeps this in its database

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
			if owner, _ := owners.LoadOrStore(i.Address, u); owner != u {
				return relay.Grant{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "another user has this address"}
			}
			return relay.Grant{Principal: u}, nil
		},
		Send: func(_ context.Context, i relay.SendInfo) error {
			from, _ := i.Conn.Principal.(user)
			if to, ok := owners.Load(i.To); !ok || to.(user).tenant != from.tenant {
				return errOtherTenant
			}
			return nil
		},
		Publish: func(_ context.Context, i relay.SendInfo) error { return ownName(i.Conn, i.To) },
		Join:    join, Subscribe: join, Match: join,
	}
}
