// Package access decides who may use a private relay: the holders of listed keys, of listed tokens, and
// of valid JSON Web Tokens. It implements the flags that docs/access.md describes.
//
//	members, err := access.Open(access.Config{TokenFile: "tokens"})
//	n, err := node.New(node.Config{Identity: id, Store: db, Access: members})
//
// After changing a file, call node.Node.Reload, which ends the sessions that are no longer admitted.
// Without package node, set [Authenticator.Authenticate] as relay.Server.Authenticate,
// [Authenticator.CheckPush] as relay.Policy.Push and, to admit guests, [Authenticator.AuthenticateSponsor] as the
// server's field of that name.
//
// The package issues no tokens. Neither its errors nor its log contain any.
package access

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay"
)

// A Config lists the ways to be admitted. One of them is enough for a client, and at least one must be set.
type Config struct {
	// KeyFile is the path of a file with one Ed25519 key per line, as for policy.OpenKeyFile. It admits
	// the clients that prove to hold one of the keys.
	KeyFile string

	// AllowV1 admits a listed key even if it logs in with brep's handshake v1, the only handshake that MERK-BREP's
	// clients have. This is a risk: if a client also uses v1 at another relay, that relay can log in here as the client.
	AllowV1 bool

	// TokenFile is the path of a file with one token per line. A line that could be guessed, such as a heading or a name,
	// admits nobody and is logged. Valid tokens include the output of sotto token, UUIDs, and 32 random hexadecimal digits.
	TokenFile string

	// JWT admits the holders of signed tokens, if it names a key.
	JWT JWTConfig

	// More, if not nil, names files that apply in addition.
	More *Files

	// Logger receives warnings, and a sample of the refusals. If nil, [slog.Default] is used.
	Logger *slog.Logger
}

// Files lists paths, for a [Config] with more than one file of a kind.
type Files struct {
	Keys       []string // like Config.KeyFile
	Tokens     []string // like Config.TokenFile
	JWTKeys    []string // like JWTConfig.KeyFile
	JWTSecrets []string // like JWTConfig.SecretFile
}

// files returns all paths of c.
func (c *Config) files() Files {
	join := func(first string, more []string) []string {
		if first == "" {
			return more
		}
		return append([]string{first}, more...)
	}
	more := cmp.Or(c.More, new(Files))
	return Files{
		Keys: join(c.KeyFile, more.Keys), Tokens: join(c.TokenFile, more.Tokens),
		JWTKeys: join(c.JWT.KeyFile, more.JWTKeys), JWTSecrets: join(c.JWT.SecretFile, more.JWTSecrets),
	}
}

// An Authenticator checks the credentials of clients. It is safe for concurrent use.
type Authenticator struct {
	*lists              // a pointer, so that the type stays comparable
	jwts   *jwtVerifier // nil unless it is configured

	allowV1 bool

	log      *slog.Logger
	refusals rate.Sometimes
}

type lists struct {
	keys   []*keyList
	tokens []*tokenList
}

// Open reads the files of c, and fetches its JWKS. If the server of that is unreachable, Open only warns,
// and tries again when a client needs the keys.
func Open(c Config) (*Authenticator, error) {
	a := &Authenticator{lists: new(lists), allowV1: c.AllowV1, log: cmp.Or(c.Logger, slog.Default())}
	a.refusals.Interval = 10 * time.Second
	files := c.files()
	for _, path := range files.Keys {
		list, err := openKeyList(path)
		if err != nil {
			return nil, err
		}
		a.keys = append(a.keys, list)
	}
	for i, path := range files.Tokens {
		list := &tokenList{path: path, log: a.log, memory: memlimit.NewList(tokenBytes)}
		if i > 0 {
			list.suffix = " of " + path
		}
		if err := list.reload(); err != nil {
			return nil, err
		}
		a.tokens = append(a.tokens, list)
	}
	if c.JWT != (JWTConfig{}) || len(files.JWTKeys)+len(files.JWTSecrets) > 0 {
		var err error
		if a.jwts, err = newJWTVerifier(c.JWT, files, a.log); err != nil {
			return nil, err
		}
	}
	if a.keys == nil && a.tokens == nil && a.jwts == nil {
		return nil, errors.New("access: the Config admits nobody; set KeyFile, TokenFile or JWT")
	}
	return a, nil
}

// Reload reads the files again and fetches the JWKS. Whatever cannot be read keeps its previous contents,
// and its error is part of the result. Sessions are not affected until relay.Server.Reauthenticate is
// called; node.Node.Reload does both.
func (a *Authenticator) Reload() error {
	var errs []error
	for _, list := range a.keys {
		errs = append(errs, list.reload())
	}
	for _, list := range a.tokens {
		errs = append(errs, list.reload())
	}
	if a.jwts != nil {
		errs = append(errs, a.jwts.reload())
	}
	return errors.Join(errs...)
}

// Authenticate implements relay.Server.Authenticate. A listed key is admitted without restrictions,
// whatever token comes with it; but see Config.AllowV1. A stranger is refused with CodeNotAuthenticated, or with CodeDenied if
// no token would help.
func (a *Authenticator) Authenticate(ctx context.Context, c relay.Credentials) (relay.Permit, error) {
	permit, err := a.decide(ctx, &c)
	if err != nil && !c.Invited {
		a.refusals.Do(func() {
			a.log.Info("refused a client; at most one refusal is logged every 10 seconds", "dialect", c.Conn.Dialect, "reason", relay.AsRefusal(err).Sentence())
		})
	}
	return permit, err
}

func (a *Authenticator) decide(ctx context.Context, c *relay.Credentials) (relay.Permit, error) {
	switch isListed := a.listsKey(ctx, c); {
	case isListed && (!c.Weak || a.allowV1):
		return relay.Permit{Basis: listedKey, Sponsor: sponsorOfKey(c.Address)}, nil
	case isListed && (c.Token == "" || a.tokens == nil && a.jwts == nil):
		return relay.Permit{}, errListedV1
	case a.tokens == nil && a.jwts == nil:
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "this relay is private, and admits only listed keys"}
	case c.Token == "" && a.keys != nil:
		return relay.Permit{}, unauthenticated("this relay is private; a token or a listed key is required")
	case c.Token == "":
		return relay.Permit{}, unauthenticated(reason.TokenRequired)
	}
	for _, list := range a.tokens {
		if permit, ok := list.lookup(c.Token); ok {
			return permit, nil
		}
	}
	if a.jwts != nil {
		return a.jwts.verify(ctx, c.Token, c.Conn.Opened)
	}
	return relay.Permit{}, errInvalidToken
}

func (a *Authenticator) listsKey(ctx context.Context, c *relay.Credentials) bool {
	return slices.ContainsFunc(a.keys, func(list *keyList) bool { return list.admits(ctx, c) })
}

var (
	errInvalidToken = unauthenticated("the token is not valid")
	errListedV1     = &relay.Refusal{
		Code:   relay.CodeDenied,
		Reason: "a listed key needs handshake v2, unless the relay has --allow-v1 or access.Config.AllowV1",
	}
)

func unauthenticated(reason string) error {
	return &relay.Refusal{Code: relay.CodeNotAuthenticated, Reason: reason}
}
