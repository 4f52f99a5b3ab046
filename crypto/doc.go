// Package crypto holds sotto's identities and keys. An application needs only a few of its names:
//
//   - An [Identity] is the key pair of a client or a relay. [LoadOrCreateIdentity] keeps one in a
//     file, and [GenerateIdentity] makes a temporary one.
//   - A [PublicKey], from [Identity.Public], is the address that others write to. It is hex in logs,
//     JSON and flags, and [ParsePublicKey] reads it back.
//   - A [Pairing] is a key together with its relay, as one string to hand to a contact. [ParsePairing]
//     reads it.
//
// The rest signs, verifies, seals and opens messages. Package relay/client does that for you, so you
// need it only to write another client.
//
// # Implementation
//
// The package invents nothing: the primitives come from the standard library,
// golang.org/x/crypto and filippo.io/edwards25519, and the formats from the
// specifications (brep.md, native.md, json.md), which each file names. It does
// no network I/O and knows no frames: it takes and returns payloads, keys and
// signatures. The part of a relay that forwards messages must not import it.
//
// Keys that sign often get tables of precomputed multiples, which take up to
// 11 MiB per process and make verifying faster. FIPS 140 mode uses none.
//
// Every Ed25519 signature of the project is verified as by [Verify], every X25519
// exchange refuses low-order points, and no exported function takes a nonce to
// encrypt with. Randomness comes from crypto/rand, which ends the process when the
// system has none to give: there is no fallback and no error to forget.
//
// Everything here may be called from any goroutine at any time. Identities and
// keys are immutable.
package crypto

import "errors"

// The errors that callers tell apart. All are wrapped or returned as they are,
// so compare with errors.Is.
var (
	// ErrWeakKey refuses a public key with a small order or a non-canonical
	// encoding, and a secret key of zeros.
	ErrWeakKey = errors.New("crypto: weak or non-canonical key")

	// ErrSignature says that a signature is not by that key over those bytes.
	ErrSignature = errors.New("crypto: signature does not verify")

	// ErrOpen says that a ciphertext does not open, and never why.
	ErrOpen = errors.New("crypto: message does not open")

	// ErrMalformed says that bytes or text do not have the required form.
	ErrMalformed = errors.New("crypto: malformed")

	// ErrUnknownKey says that a message is sealed to none of the keys given.
	ErrUnknownKey = errors.New("crypto: the message is sealed to a key that is not available here")
)
