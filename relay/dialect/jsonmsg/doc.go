// Package jsonmsg implements the json dialect: messages between addresses, acknowledgements,
// matchmaking, rooms, and topics with retained values (spec json.md). Each message is one JSON
// object, sent as a WebSocket text message, with a length prefix on a stream ([Framing]), or as
// a datagram ([Demux], [Answer]).
//
// [Dialect] is the server side, for use with a relay.Server, which owns the connections and
// goroutines. It parses, validates and answers requests; relay.Port carries them out. The
// fields pub, nonce, ct and id must be strings, but are otherwise opaque and forwarded
// unchanged.
//
// [Client] is the client side. It adds end-to-end encryption, key pinning and reconnection.
package jsonmsg
