// Package curve verifies Ed25519 signatures and makes ephemeral X25519 exchanges, with the same
// results as the standard library but less work. For keys that sign often, it keeps tables of their
// multiples, which replace the doublings of a scalar multiplication.
//
// All operations on points and scalars are those of filippo.io/edwards25519, and the tables are used
// with public values only. In FIPS 140 mode the work is left to the standard library.
//
// All functions are safe for concurrent use.
package curve
