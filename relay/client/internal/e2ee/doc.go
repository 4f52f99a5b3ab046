// Package e2ee holds a client's keys for end-to-end encryption, and seals and opens messages
// with them (spec native.md, "Sealing").
//
// A [Keyring] has the identity's own cards and opens incoming frames. [Contacts] has the cards of
// others and guards against downgrades. A [Sealer] protects outgoing frames. All three are safe
// for concurrent use. The package does no network I/O: the client publishes the Keyring's cards,
// and fetches those of contacts through a [Directory].
package e2ee
