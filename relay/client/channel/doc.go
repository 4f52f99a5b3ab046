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
// Messages arrive once and in order. A channel survives reconnects and restarts of relays. It fails if
// the peer aborts it, or does not answer for [Options].Timeout.
//
// Several processes of one key can dial and listen at once, if all but one set client.Config.Secondary.
// Of those that listen for the same service, the one that started or reconnected last gets new channels.
package channel
