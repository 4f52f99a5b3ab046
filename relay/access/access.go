// Package access decides who may use a private relay: the holders of listed keys, of listed tokens, and
// of valid JSON Web Tokens. Set an [Authenticator] as node.Config.Access, or its Authenticate method as
// relay.Server.Authenticate. See docs/private.md.
//
// The package issues no tokens. Neither its errors nor its log contain any.
package access

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/relay"
)

// A Config lists the ways to be admitted. One of them is enough for a client, and at least one must be set.
type Config struct {
	// KeyFile is the path of a file with one Ed25519 key per line, as for policy.OpenKeyFile. It admits
	// the clients that prove to hold one of the keys.
	KeyFile string

	// TokenFile is the path of a file with one token per line.
	TokenFile string

	// JWT admits the holders of signed tokens, if it names a key.
	JWT JWTConfig

	// Logger receives warnings, and a sample of the refusals. If nil, [slog.Default] is used.
	Logger *slog.Logger
}

// An Authenticator checks the credentials of clients. It is safe for concurrent use.
type Authenticator struct {
	keys   *keyList // each of these is nil unless it is configured
	tokens *tokenList
	jwts   *jwtVerifier

	log      *slog.Logger
	refusals rate.Sometimes
}

// Open reads the files of c, and fetches its JWKS. If the server of that is unreachable, Open only warns,
// and tries again when a client needs the keys.
func Open(c Config) (*Authenticator, error) {
	a := &Authenticator{log: cmp.Or(c.Logger, slog.Default())}
	a.refusals.Interval = 10 * time.Second
	if c.KeyFile == "" && c.TokenFile == "" && c.JWT == (JWTConfig{}) {
		return nil, errors.New("access: the Config admits nobody; set KeyFile, TokenFile or JWT")
	}
	var err error
	if c.KeyFile != "" {
		a.keys, err = openKeyList(c.KeyFile)
	}
	if c.TokenFile != "" && err == nil {
		a.tokens = &tokenList{path: c.TokenFile, log: a.log}
		err = a.tokens.reload()
	}
	if c.JWT != (JWTConfig{}) && err == nil {
		a.jwts, err = newJWTVerifier(c.JWT, a.log)
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

// Reload reads the files again and fetches the JWKS. Whatever cannot be read keeps its previous contents,
// and its error is part of the result. Sessions are not affected until relay.Server.Reauthenticate is
// called; node.Node.Reload does both.
func (a *Authenticator) Reload() error {
	var errs []error
	if a.keys != nil {
		errs = append(errs, a.keys.reload())
	}
	if a.tokens != nil {
		errs = append(errs, a.tokens.reload())
	}
	if a.jwts != nil {
		errs = append(errs, a.jwts.reload())
	}
	return errors.Join(errs...)
}

// Authenticate implements relay.Server.Authenticate. A listed key is admitted without restrictions,
// whatever token comes with it. A stranger is refused with CodeNotAuthenticated, or with CodeDenied if
// no token would help.
func (a *Authenticator) Authenticate(ctx context.Context, c relay.Credentials) (relay.Permit, error) {
	permit, err := a.decide(ctx, &c)
	if err != nil {
		a.refusals.Do(func() {
			a.log.Info("refused a client; at most one refusal is logged every 10 seconds", "dialect", c.Conn.Dialect, "reason", relay.AsRefusal(err).Sentence())
		})
	}
	return permit, err
}

func (a *Authenticator) decide(ctx context.Context, c *relay.Credentials) (relay.Permit, error) {
	switch {
	case a.keys != nil && a.keys.admits(ctx, c):
		return relay.Permit{}, nil
	case a.tokens == nil && a.jwts == nil:
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "this relay is private, and admits only listed keys"}
	case c.Token == "" && a.keys != nil:
		return relay.Permit{}, unauthenticated("this relay is private; a token or a listed key is required")
	case c.Token == "":
		return relay.Permit{}, unauthenticated("this relay is private; a token is required")
	}
	if a.tokens != nil {
		if permit, ok := a.tokens.lookup(c.Token); ok {
			return permit, nil
		}
	}
	if a.jwts != nil {
		return a.jwts.verify(ctx, c.Token, c.Conn.Opened)
	}
	return relay.Permit{}, errInvalidToken
}

var errInvalidToken = unauthenticated("the token is not valid")

func unauthenticated(reason string) error {
	return &relay.Refusal{Code: relay.CodeNotAuthenticated, Reason: reason}
}
