package sweep

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/relay"
)

// forbiddenTopic is the only thing that the policy denies.
const forbiddenTopic = "forbidden"

func (in *injector) hook(name string) error {
	if in.fails(site{owner: "relay", method: name}) {
		return errInjected
	}
	return nil
}

func allow[Info any](in *injector, name string) func(context.Context, Info) error {
	return func(context.Context, Info) error { return in.hook(name) }
}

func newPolicy(in *injector) relay.Policy {
	return relay.Policy{
		Connect: allow[relay.ConnInfo](in, "Policy.Connect"),
		Send:    allow[relay.SendInfo](in, "Policy.Send"),
		Publish: allow[relay.SendInfo](in, "Policy.Publish"),
		Join:    allow[relay.JoinInfo](in, "Policy.Join"),
		Match:   allow[relay.JoinInfo](in, "Policy.Match"),
		Push:    allow[relay.PushInfo](in, "Policy.Push"),
		Claim: func(context.Context, relay.ClaimInfo) (relay.Grant, error) {
			return relay.Grant{}, in.hook("Policy.Claim")
		},
		Subscribe: func(_ context.Context, info relay.JoinInfo) error {
			err := in.hook("Policy.Subscribe")
			if err == nil && info.Group.Name == forbiddenTopic {
				return &relay.Refusal{Code: relay.CodeDenied}
			}
			return err
		},
	}
}

// accounts is a node.Access that admits every token until it is revoked.
type accounts struct {
	in      *injector
	revoked sync.Map
}

func (a *accounts) Authenticate(_ context.Context, c relay.Credentials) (relay.Permit, error) {
	return a.check("Server.Authenticate", c.Token)
}

func (a *accounts) AuthenticateSponsor(_ context.Context, sponsor string) (relay.Permit, error) {
	return a.check("Server.AuthenticateSponsor", sponsor)
}

func (a *accounts) check(hook, token string) (relay.Permit, error) {
	if err := a.in.hook(hook); err != nil {
		return relay.Permit{}, err
	}
	if _, isRevoked := a.revoked.Load(token); isRevoked || token == "" {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeNotAuthenticated}
	}
	return relay.Permit{Subject: token, Sponsor: token}, nil
}
