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
// # What is standard, and what is not
//
// The primitives are standard: Ed25519, X25519, ML-KEM-768, AES-256-GCM, SHA-2, SHA-3, HMAC, HKDF,
// XSalsa20, XChaCha20 and Poly1305. Their code comes from the standard library, golang.org/x/crypto
// and filippo.io/edwards25519.
//
// Some published constructions are assembled here from those parts: HPKE's base mode (RFC 9180),
// X-Wing (an Internet-Draft), the boxes of NaCl and libsodium, and faster forms of Ed25519
// verification and of the X25519 exchange.
//
// These constructions are sotto's own, and have had no outside audit:
//
//   - sealed messages, which combine HPKE, padding and a signature ([Seal])
//   - letter keys, which use one key exchange for many letters, and their receipt tokens ([LetterKeys])
//   - cards and attachments, which are signed statements ([Card], [LastingCard], [Attachment])
//   - group keys and blinded topics ([GroupKey])
//   - the keys, ids and masks that are derived from an identity, such as the key of a [Vault]
//   - the formats of fingerprints, pairing strings and recovery keys
//
// [SealEncrypted] and [SignContent] implement the formats of MERK-BREP, for its clients. The
// specifications of all formats are in docs/spec.
//
// # Implementation
//
// The package does no network I/O and parses no frames: it takes and returns payloads, keys
// and signatures. The part of a relay that forwards messages must not import it.
//
// Keys that sign often get tables of precomputed multiples, which take up to
// 11 MiB per process and make verifying faster. FIPS 140 mode uses none.
//
// Every Ed25519 signature of the project is verified as by [Verify], every X25519 exchange refuses
// low-order points, and no exported function takes a nonce to encrypt with. Randomness comes from
// crypto/rand, which ends the process if the system cannot supply any.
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
