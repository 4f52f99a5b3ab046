package access

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/sotto-relay/sotto/internal/input"
)

// This file reads the keys with which JWTs are checked.

const (
	maxKeyBytes    = 1 << 20
	minSecretBytes = 32
	minRSABits     = 2048
)

var errPrivateKey = errors.New("it contains a private key; the relay needs only the public one, which openssl pkey -pubout extracts")

func readPublicKeys(path string) (keys []jose.JSONWebKey, err error) {
	text, err := input.ReadFile(path, maxKeyBytes)
	if err != nil {
		return nil, fmt.Errorf("cannot read the JWT keys: %w", err)
	}
	if strings.HasPrefix(input.Trim(text), "{") {
		keys, err = parseJWKS([]byte(input.Trim(text)))
	} else {
		keys, err = parsePEMKeys(input.PEM(text))
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the JWT keys: %s: %w", path, err)
	}
	return keys, nil
}

func parsePEMKeys(data []byte) (keys []jose.JSONWebKey, err error) {
	blocks := strings.Count(string(data), "-----BEGIN ")
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		key, err := parsePEMKey(block)
		if err == nil {
			err = checkPublicKey(key)
		}
		if err != nil {
			return nil, err
		}
		keys = append(keys, jose.JSONWebKey{Key: key})
	}
	if len(keys) == 0 || len(keys) < blocks {
		return nil, errors.New("expected complete PEM public keys or certificates, a JWK or a JWK Set")
	}
	return keys, nil
}

func parsePEMKey(block *pem.Block) (any, error) {
	switch {
	case strings.Contains(block.Type, "PRIVATE"):
		return nil, errPrivateKey
	case block.Type == "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case block.Type == "CERTIFICATE":
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return certificate.PublicKey, nil
	}
	return x509.ParsePKIXPublicKey(block.Bytes)
}

func checkPublicKey(key any) error {
	switch key := key.(type) {
	case ed25519.PublicKey, *ecdsa.PublicKey:
		return nil
	case *rsa.PublicKey:
		if key.N.BitLen() < minRSABits {
			return fmt.Errorf("an RSA key has %d bits, but needs at least %d", key.N.BitLen(), minRSABits)
		}
		return nil
	case ed25519.PrivateKey, *ecdsa.PrivateKey, *rsa.PrivateKey:
		return errPrivateKey
	}
	return errors.New("a key is not an Ed25519, ECDSA or RSA public key")
}

// parseJWKS reads a JWK Set or one JWK. It skips the keys that are of no use, as RFC 7517 asks, but fails
// if that leaves none. An empty set is valid: it revokes every key.
func parseJWKS(data []byte) (keys []jose.JSONWebKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if json.Unmarshal(data, &set) != nil {
		return nil, errors.New("it is not a JSON object with keys")
	}
	if set.Keys == nil {
		set.Keys = append(set.Keys, data)
	}
	err = errors.New("it has no public key for signatures; expected a JWK or a JWK Set")
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) != nil || !agree(key.Use, "sig") {
			continue
		}
		if err = checkPublicKey(key.Key); err == nil {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 && len(set.Keys) > 0 {
		return nil, err
	}
	return keys, nil
}

// readSharedSecret returns the text of a file, without the space around it, as a key.
func readSharedSecret(path string, log *slog.Logger) (jose.JSONWebKey, error) {
	text, err := readSecretFile(path, maxKeyBytes, log)
	secret := input.Trim(text)
	switch {
	case err != nil:
	case strings.Contains(secret, "-----BEGIN ") || strings.HasPrefix(secret, "{"):
		err = fmt.Errorf("%s: it looks like a key file; anybody could sign with a public key that is used as a secret", path)
	case len(secret) < minSecretBytes || strings.Contains(secret, "\n"):
		err = fmt.Errorf("%s: it must be one line of at least %d bytes; make one with openssl rand -hex 32", path, minSecretBytes)
	default:
		return jose.JSONWebKey{Key: []byte(secret)}, nil
	}
	return jose.JSONWebKey{}, fmt.Errorf("cannot read the JWT secret: %w", err)
}
