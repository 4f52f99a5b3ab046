// Package mailbox implements the HTTP store-and-forward dialect of docs/spec/mailbox.md.
// Clients, identified by Ed25519 keys, store blobs for each other with POST and fetch them
// with GET. Clients of Crow use it unchanged.
//
// [Client] is the client. [Handler] is the server: it uses the inbox of a relay.Server,
// and is mounted at "/relay/" of any mux.
//
//	POST /relay/store    stores a blob for a recipient
//	GET  /relay/fetch    returns and deletes a key's blobs; options: limit, wait, lease
//	POST /relay/ack      deletes leased blobs
//	GET  /relay/stream   sends leased blobs as Server-Sent Events, one per event
//	GET  /relay/key      returns the relay's key, which header signatures cover
//
// # Guarantees
//
// A blob that was reported as stored is kept until it is delivered or expires, as durably
// as the inbox allows. Repeating the request creates no duplicate while the blob is
// pending, or for ten minutes after its removal.
//
// A fetch without a lease deletes its blobs once the whole response has been written to the
// connection. They are lost if the connection breaks while they are in network buffers.
// With a lease or a stream, blobs are deleted only when the client acknowledges them. Then
// none is lost, but a blob is delivered again if its lease expires or the relay restarts.
// Concurrent fetches never receive the same blob.
//
// In a cluster, these guarantees hold across nodes, and any node accepts an acknowledgement. A
// node that has lost its cluster answers 503.
//
// Blobs are opaque text. The relay verifies the signatures of senders and readers, and
// decrypts nothing.
package mailbox
