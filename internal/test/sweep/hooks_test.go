//go:build long || medium

package sweep

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/relay"
)

// forbiddenTopic is the only thing that the policy denies.
const forbiddenTopic = "forbidden"

func (in *injector) hook(ctx context.Context, name string) error {
	switch in.Enter(faulty.Site{Owner: "relay", Method: name}, hangs) {
	case faulty.Works:
		return nil
	case hangs:
		<-ctx.Done()
	}
	return faulty.ErrInjected
}

func allow[Info any](in *injector, name string) func(context.Context, Info) error {
	return func(ctx context.Context, _ Info) error { return in.hook(ctx, name) }
}

func newPolicy(in *injector) relay.Policy {
	return relay.Policy{
		Connect: allow[relay.ConnInfo](in, "Policy.Connect"),
		Send:    allow[relay.SendInfo](in, "Policy.Send"),
		Publish: allow[relay.SendInfo](in, "Policy.Publish"),
		Join:    allow[relay.JoinInfo](in, "Policy.Join"),
		Match:   allow[relay.JoinInfo](in, "Policy.Match"),
		Push:    allow[relay.PushInfo](in, "Policy.Push"),
		Claim: func(ctx context.Context, _ relay.ClaimInfo) (relay.Grant, error) {
			return relay.Grant{}, in.hook(ctx, "Policy.Claim")
		},
		Subscribe: func(ctx context.Context, info relay.JoinInfo) error {
			err := in.hook(ctx, "Policy.Subscribe")
			if err == nil && info.Group.Name == forbiddenTopic {
				return &relay.Refusal{Code: relay.CodeDenied}
			}
			return err
		},
	}
}

// accounts is a node.Access that admits every token until it is revoked.
type accounts struct {
	in         *injector
	revoked    sync.Map
	recipients map[string]*relay.RecipientPermissions // by token; set before the relay starts
}

func (a *accounts) Authenticate(_ context.Context, c relay.Credentials) (relay.Permit, error) {
	return a.check("Server.Authenticate", c.Token)
}

func (a *accounts) AuthenticateSponsor(_ context.Context, sponsor string) (relay.Permit, error) {
	return a.check("Server.AuthenticateSponsor", sponsor)
}

func (a *accounts) check(hook, token string) (relay.Permit, error) {
	// These hooks never hang: the relay holds a mutex meanwhile, whose waiters would stop the bubble's clock.
	if a.in.Enter(faulty.Site{Owner: "relay", Method: hook}) != faulty.Works {
		return relay.Permit{}, faulty.ErrInjected
	}
	if _, isRevoked := a.revoked.Load(token); isRevoked || token == "" {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeNotAuthenticated}
	}
	return relay.Permit{Subject: token, Sponsor: token, Recipients: a.recipients[token]}, nil
}
