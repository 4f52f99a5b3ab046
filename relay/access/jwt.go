package access

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sotto-relay/sotto/relay"
)

// A JWTConfig says which JSON Web Tokens are valid. Any of its keys may have signed them.
type JWTConfig struct {
	KeyFile    string // public keys: PEM keys or certificates, a JWK, or a JWK Set
	SecretFile string // a shared secret of at least 32 bytes, for HS256, HS384 and HS512
	JWKSURL    string // where a JWK Set is fetched, and fetched again as it changes

	// Issuer, if not empty, must equal the claim "iss". If JWKSURL is set, either Issuer must be set or Require must
	// contain "iss".
	Issuer string

	// Audience must be among those of the claim "aud". If it is empty, tokens must have no audience, since
	// those that do were issued for another service.
	Audience string

	// Require, if not nil, lists claims that tokens must have. Values for "iss" and "aud" are allowed
	// besides Issuer and Audience.
	Require *Claims

	// DenyUnlisted lets a token use only the topics, rooms, games and blind keys that its claim "sotto"
	// lists. Otherwise a token without that claim is unrestricted, and so are rooms, games and blind keys
	// if the claim has no list of them. A token without the list "recipients" may write to everybody in either case.
	DenyUnlisted bool
}

// algEd25519 is the newer name for EdDSA with that curve. The library does not know it.
const algEd25519 = "Ed25519"

// The library matches each algorithm with the type of the key, so a public key cannot be used as a secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.EdDSA, algEd25519, jose.ES256, jose.ES384, jose.ES512, jose.RS256, jose.RS384, jose.RS512,
	jose.PS256, jose.PS384, jose.PS512, jose.HS256, jose.HS384, jose.HS512,
}

type jwtVerifier struct {
	required     Claims
	denyUnlisted bool
	log          *slog.Logger
	remote       *remoteKeys // nil without a JWKSURL

	reloading sync.Mutex
	files     []keyFile                         // guarded by reloading
	local     atomic.Pointer[[]jose.JSONWebKey] // the keys of all files
}

// A keyFile holds the keys that were last read from a path.
type keyFile struct {
	path string
	read func(path string, log *slog.Logger) ([]jose.JSONWebKey, error)
	keys []jose.JSONWebKey
}

// newJWTVerifier takes the paths from files, and the rest from c.
func newJWTVerifier(c JWTConfig, files Files, log *slog.Logger) (v *jwtVerifier, err error) {
	v = &jwtVerifier{denyUnlisted: c.DenyUnlisted, log: log}
	for _, path := range files.JWTKeys {
		v.files = append(v.files, keyFile{path: path, read: readPublicKeys})
	}
	for _, path := range files.JWTSecrets {
		v.files = append(v.files, keyFile{path: path, read: readSharedSecret})
	}
	if v.files == nil && c.JWKSURL == "" {
		return nil, errors.New("access: Config.JWT needs a KeyFile, SecretFile or JWKSURL")
	}
	if v.required, err = requiredClaims(&c); err != nil {
		return nil, err
	}
	if c.JWKSURL != "" && v.required["iss"] == nil {
		return nil, errors.New("access: Config.JWT.JWKSURL requires an Issuer, " +
			"because a provider may sign the tokens of all its tenants with the same keys")
	}
	if err = v.readFiles(); err != nil || c.JWKSURL == "" {
		return v, err
	}
	v.remote, err = openRemoteKeys(c.JWKSURL, log)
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
	var all []jose.JSONWebKey
	var errs []error
	for i := range v.files {
		file := &v.files[i]
		keys, err := file.read(file.path, v.log)
		if errs = append(errs, err); err == nil {
			file.keys = keys
		}
		all = append(all, file.keys...)
	}
	v.local.Store(&all)
	return errors.Join(errs...)
}

// verify checks the token of a connection that was opened at the given time.
func (v *jwtVerifier) verify(ctx context.Context, token string, opened time.Time) (relay.Permit, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return relay.Permit{}, errInvalidToken
	}
	var signer string
	payload, key := verifyWith(*v.local.Load(), signed)
	if key != nil {
		signer = fingerprintOf(*key)
	} else if v.remote != nil {
		var ok bool
		if payload, ok, err = v.remote.verify(ctx, signed, opened); err != nil {
			return relay.Permit{}, &relay.Refusal{Code: relay.CodeOverloaded, Reason: "the relay cannot check tokens now, retry later", Err: err}
		}
		if ok {
			signer = v.remote.fingerprint
		}
	}
	if signer == "" {
		return relay.Permit{}, errInvalidToken
	}
	permit, err := v.permit(payload, signer)
	permit.TokenID = TokenID(token)
	return permit, err
}

// permit checks the claims of a genuine token, whose holder may be told what is wrong with it.
func (v *jwtVerifier) permit(payload []byte, signer string) (permit relay.Permit, err error) {
	claims, err := parseObject(payload)
	if err != nil {
		return permit, malformed(err.Error())
	}
	if permit.Expires, err = checkTimes(claims, time.Now()); err != nil {
		return permit, err
	}
	if err = v.required.check(claims); err != nil {
		return permit, err
	}
	if permit.Subject, err = claims.subject(); err != nil {
		return permit, err
	}
	permit.Basis = basis{Signer: signer, Claims: v.required.matched(claims)}.encode()
	err = restrict(&permit, claims, v.denyUnlisted)
	return permit, err
}

// verifyWith returns the payload and the key that has signed it, or nil.
func verifyWith(keys []jose.JSONWebKey, signed *jose.JSONWebSignature) (payload []byte, signer *jose.JSONWebKey) {
	header := &signed.Signatures[0].Header
	for i, key := range keys {
		if !agree(key.KeyID, header.KeyID) || !agree(olderName(key.Algorithm), olderName(header.Algorithm)) {
			continue
		}
		if public, ok := key.Key.(ed25519.PublicKey); ok && header.Algorithm == algEd25519 {
			key.Key = ed25519Verifier(public)
		}
		if payload, err := signed.Verify(key.Key); err == nil {
			return payload, &keys[i]
		}
	}
	return nil, nil
}

// agree reports whether two optional values are equal, or one is missing.
func agree(a, b string) bool { return a == "" || b == "" || a == b }

func olderName(algorithm string) string {
	if algorithm == algEd25519 {
		return string(jose.EdDSA)
	}
	return algorithm
}

// An ed25519Verifier is a [jose.OpaqueVerifier] for algEd25519.
type ed25519Verifier ed25519.PublicKey

func (key ed25519Verifier) VerifyPayload(payload, signature []byte, _ jose.SignatureAlgorithm) error {
	if !ed25519.Verify(ed25519.PublicKey(key), payload, signature) {
		return jose.ErrCryptoFailure
	}
	return nil
}
