// Package brep implements the binary dialect, which carries messages between Ed25519 keys in
// frames with a 120-byte header (spec brep.md, and spec native.md for extended sessions).
//
// [Dialect] is the server side. Pass it to a relay.Server, which owns the connections.
// Package client is the other side.
//
// A session is legacy after handshake v1, and extended after v2. A legacy peer sees only close
// codes and the five frame types of version 1. Their flags and ID are zero, unless another
// legacy peer set them. An extended peer also sees the types from 0x10 up, including receipts
// and an ERROR frame before a close.
//
// Extended sessions support the rooms, topics and matchmaking of the json dialect. Those are
// implemented by relay.Port; this package decodes requests and encodes responses. It adds
// cards, block lists and the erasure of an identity's data. Message IDs are remembered for at
// least ten minutes, so that a duplicate is answered but not delivered again.
//
// To route a frame, the relay uses only the header and the start of the payload: the
// recipient's 32-byte key, or the name of a topic or room. It forwards payloads byte for byte,
// and verifies the signatures of handshakes and cards, but not those of messages.
package brep
