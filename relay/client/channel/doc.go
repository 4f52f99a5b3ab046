// Package channel provides live, forward-secret connections and calls between two keys, through
// their relays.
//
// A letter (see [client.Client.Send]) waits for an absent recipient, and pays for a key exchange and
// two signatures every time. A channel is for parties who are both online: it pays once, exists only
// in memory, and fails like a connection. Neither falls back to the other.
//
// [New] returns the [Mux] that carries the channels of a client. One side calls [Mux.Listen] with a
// service name, the other [Mux.Dial]. Then there are three ways to talk:
//
//   - whole messages, with [Channel.Send] and [Channel.Receive];
//   - a byte stream, with [Channel.NetConn] and [Listener.NetListener];
//   - requests and responses, with [Mux.Call] and [Listener.Serve].
//
// docs/channels.md has an example of a call and of an HTTP server.
//
// Messages arrive once and in order. A channel survives reconnects and restarts of relays, as long as they
// keep their keys. It fails if the peer aborts it, restarts, or does not answer for [Options].Timeout; see
// [ErrNotHere] and the errors beside it. io.EOF always means that the peer has closed its side and that
// nothing is missing.
//
// Channels go through the relay, unless both sides set [Options].Direct; see package direct.
//
// # Limits
//
// A message may have 1 MiB, a request or a response 13 bytes less, and a service name 255 bytes. A slow
// reader holds up only its own channel. A listener runs up to 4,096 calls with 128 MiB of requests, of which
// one peer may have 256 with 32 MiB. All traffic of a client shares the relay's limit brep-byte-rate.
//
// # Several processes
//
// Several processes of one key can dial and listen at once, if all but one set client.Config.Secondary.
// Of those that listen for the same service, the one that started or reconnected last gets new channels.
// One that starts while another is unreachable counts as its successor.
package channel
