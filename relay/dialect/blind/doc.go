// Package blind implements the blind dialect, which fans out sealed frames to the subscribers
// of opaque routing keys (spec blind.md). It is compatible with Brainstorm clients.
//
// [Dialect] is the server side, for use with a relay.Server. [Client] is the client side: it
// builds and parses frames and reconnects automatically. The application supplies the
// cryptography as a [Sealer].
//
// The server reads only the header of a frame and its length, and forwards the frame unchanged
// to all other subscribers of the routing key. It stores nothing: a device that was offline
// must ask its peers for what it missed. The package imports no cryptography, even indirectly,
// and a test enforces that.
//
// All messages are binary WebSocket messages. The first byte is the channel: 0 for control
// messages in JSON, 1 for frames.
package blind
