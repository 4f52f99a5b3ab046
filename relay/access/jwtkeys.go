package access

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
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

var (
	errPrivateKey = errors.New("it contains a private key; the relay needs only the public one, which openssl pkey -pubout extracts")
	errKeyType    = errors.New("the key is not an Ed25519, ECDSA or RSA public key")
)

func readPublicKeys(path string, log *slog.Logger) ([]jose.JSONWebKey, error) {
	text, err := input.ReadFile(path, maxKeyBytes)
	if err != nil {
		return nil, fmt.Errorf("cannot read the JWT keys: %w", err)
	}
	var set keySet
	if strings.HasPrefix(input.Trim(text), "{") {
		set, err = parseJWKS([]byte(input.Trim(text)))
	} else {
		set.keys, err = parsePEMKeys(input.PEM(text))
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the JWT keys: %s: %w", path, err)
	}
	set.logSkipped(log, path)
	return set.keys, nil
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
		return certificateKey(block.Bytes)
	}
	return x509.ParsePKIXPublicKey(block.Bytes)
}

// certificateKey reads only the key of a certificate. The rest does not matter here, and package x509
// refuses some of what providers publish, such as negative serial numbers.
func certificateKey(der []byte) (any, error) {
	var certificate struct {
		Signed struct {
			Version                                           int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject, Key asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &certificate); err != nil {
		return nil, errors.New("a certificate is damaged")
	}
	return x509.ParsePKIXPublicKey(certificate.Signed.Key.FullBytes)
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
	}
	return errKeyType
}

// readSharedSecret returns the text of a file, without the space around it, as the only key.
func readSharedSecret(path string, log *slog.Logger) ([]jose.JSONWebKey, error) {
	warnIfReadable(path, log)
	text, err := input.ReadFile(path, maxKeyBytes)
	secret := input.Trim(text)
	switch problem := implausibility(secret); {
	case err != nil:
	case strings.Contains(secret, "-----BEGIN ") || strings.HasPrefix(secret, "{"):
		err = fmt.Errorf("%s: it looks like a key file; anybody could sign with a public key that is used as a secret", path)
	case len(secret) < minSecretBytes || strings.Contains(secret, "\n"):
		err = fmt.Errorf("%s: it must be one line of at least %d bytes; make one with openssl rand -hex 32", path, minSecretBytes)
	case problem != "":
		err = fmt.Errorf("%s: it %s; the file must have only a random secret, as from openssl rand -hex 32", path, problem)
	default:
		return []jose.JSONWebKey{{Key: []byte(secret)}}, nil
	}
	return nil, fmt.Errorf("cannot read the JWT secret: %w", err)
}
