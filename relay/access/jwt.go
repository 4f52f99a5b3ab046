package access

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay"
)

// A JWTConfig says which JSON Web Tokens are valid. Any of its keys may have signed them.
type JWTConfig struct {
	KeyFile    string // public keys: PEM keys or certificates, a JWK, or a JWK Set
	SecretFile string // a shared secret of at least 32 bytes, for HS256, HS384 and HS512
	JWKSURL    string // where a JWK Set is fetched, and fetched again as it changes

	// Issuer, if not empty, must equal the claim "iss".
	Issuer string

	// Audience must be among those of the claim "aud". If it is empty, tokens must have no audience, since
	// those that do were issued for another service.
	Audience string
}

// clockSkew is how far the issuer's clock may be ahead.
const clockSkew = time.Minute

// The library matches each algorithm with the type of the key, so a public key cannot be used as a secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.EdDSA, jose.ES256, jose.ES384, jose.ES512, jose.RS256, jose.RS384, jose.RS512,
	jose.PS256, jose.PS384, jose.PS512, jose.HS256, jose.HS384, jose.HS512,
}

type jwtVerifier struct {
	config JWTConfig
	log    *slog.Logger
	remote *remoteKeys // nil without a JWKSURL

	reloading           sync.Mutex
	publicKeys, secrets []jose.JSONWebKey                 // guarded by reloading
	local               atomic.Pointer[[]jose.JSONWebKey] // both together
}

func newJWTVerifier(c JWTConfig, log *slog.Logger) (v *jwtVerifier, err error) {
	if c.KeyFile == "" && c.SecretFile == "" && c.JWKSURL == "" {
		return nil, errors.New("access: Config.JWT needs a KeyFile, SecretFile or JWKSURL")
	}
	v = &jwtVerifier{config: c, log: log}
	if err = v.readFiles(); err == nil && c.JWKSURL != "" {
		v.remote, err = openRemoteKeys(c.JWKSURL, log)
	}
	return v, err
}

func (v *jwtVerifier) reload() error {
	err := v.readFiles()
	if v.remote != nil {
		err = errors.Join(err, v.remote.reload())
	}
	return err
}

func (v *jwtVerifier) readFiles() error {
	v.reloading.Lock()
	defer v.reloading.Unlock()
	var errs []error
	if path := v.config.KeyFile; path != "" {
		keys, err := readPublicKeys(path)
		if errs = append(errs, err); err == nil {
			v.publicKeys = keys
		}
	}
	if path := v.config.SecretFile; path != "" {
		secret, err := readSharedSecret(path, v.log)
		if errs = append(errs, err); err == nil {
			v.secrets = []jose.JSONWebKey{secret}
		}
	}
	v.local.Store(new(slices.Concat(v.publicKeys, v.secrets)))
	return errors.Join(errs...)
}

// claims are those that the relay reads.
type claims struct {
	jwt.Claims
	Topics json.RawMessage `json:"sotto"`
}

// verify checks the token of a connection that was opened at the given time.
func (v *jwtVerifier) verify(ctx context.Context, token string, opened time.Time) (relay.Permit, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return relay.Permit{}, errInvalidToken
	}
	payload, ok := verifyWith(*v.local.Load(), signed)
	if !ok && v.remote != nil {
		if payload, ok, err = v.remote.verify(ctx, signed, opened); err != nil {
			return relay.Permit{}, &relay.Refusal{Code: relay.CodeOverloaded, Reason: "the relay cannot check tokens now, retry later", Err: err}
		}
	}
	if !ok {
		return relay.Permit{}, errInvalidToken
	}
	// The token is genuine, so its holder may be told what is wrong with it.
	var c claims
	if json.Unmarshal(payload, &c) != nil {
		return relay.Permit{}, unauthenticated("the token has malformed claims")
	}
	if err := v.check(&c.Claims, time.Now()); err != nil {
		return relay.Permit{}, err
	}
	topics, err := parseTopics(c.Topics)
	return relay.Permit{Subject: c.Subject, Expires: c.Expiry.Time(), Topics: topics}, err
}

// verifyWith returns the payload if one of the keys has signed it.
func verifyWith(keys []jose.JSONWebKey, signed *jose.JSONWebSignature) (payload []byte, ok bool) {
	header := &signed.Signatures[0].Header
	for _, key := range keys {
		if agree(key.KeyID, header.KeyID) && agree(key.Algorithm, header.Algorithm) {
			if payload, err := signed.Verify(key.Key); err == nil {
				return payload, true
			}
		}
	}
	return nil, false
}

// agree reports whether two optional values are equal, or one is missing.
func agree(a, b string) bool { return a == "" || b == "" || a == b }

func (v *jwtVerifier) check(c *jwt.Claims, now time.Time) error {
	switch want := &v.config; {
	case c.Expiry == nil:
		return unauthenticated(`the token has no expiry time ("exp")`)
	case !now.Before(c.Expiry.Time()):
		return unauthenticated("the token has expired")
	case c.NotBefore != nil && now.Add(clockSkew).Before(c.NotBefore.Time()):
		return unauthenticated(`the token is not valid yet ("nbf")`)
	case want.Issuer != "" && c.Issuer != want.Issuer:
		return unauthenticated(`the token is from another issuer ("iss")`)
	case want.Audience == "" && len(c.Audience) > 0:
		return unauthenticated(`the token names an audience ("aud"), but the relay has none configured`)
	case want.Audience != "" && !c.Audience.Contains(want.Audience):
		return unauthenticated(`the token is for another audience ("aud")`)
	}
	return nil
}

// parseTopics reads the claim "sotto". It refuses unknown fields, which may be restrictions.
func parseTopics(claim json.RawMessage) (*relay.TopicPermissions, error) {
	if claim == nil {
		return nil, nil
	}
	var topics struct {
		Publish   []string `json:"publish"`
		Subscribe []string `json:"subscribe"`
	}
	d := json.NewDecoder(bytes.NewReader(claim))
	d.DisallowUnknownFields()
	isInvalid := func(filter string) bool {
		return !pubsub.Limits{Bytes: len(filter), Levels: len(filter) + 1}.ValidFilter(filter)
	}
	if d.Decode(&topics) != nil || slices.ContainsFunc(slices.Concat(topics.Publish, topics.Subscribe), isInvalid) {
		return nil, unauthenticated(`the claim "sotto" must have only lists of topic filters, "publish" and "subscribe"`)
	}
	return (*relay.TopicPermissions)(&topics), nil
}
