// Package cardstore declares one type of package brepstore. Released methods of mesh.Mesh have it in their
// signatures, so it keeps its import path and name.
package cardstore

// A Record describes one client. The zero Record means that nothing is known.
type Record struct {
	Card        []byte // encoded; nil if there is none
	StoredFiles bool   // the client that published Card can receive stored files
	LetterKeys  bool   // the client that published Card opens letters with letter keys
	Legacy      bool   // there is no card, and the key has logged in only with handshake v1
}
