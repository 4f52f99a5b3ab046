// Package curve verifies Ed25519 signatures and makes ephemeral X25519 exchanges, with the same
// results as the standard library. It is faster for keys that are used often, because it keeps
// tables of their multiples, which replace the doublings of a scalar multiplication.
//
// The arithmetic of the field and of scalars is that of filippo.io/edwards25519.
// Tables are derived from public keys only. In FIPS 140 mode none are used, and the work is left
// to the standard library.
//
// All functions are safe for concurrent use.
package curve
