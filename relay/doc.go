// Package relay implements an embeddable blind message relay. It routes messages between
// addresses, stores them for offline recipients and fans them out to groups, without
// inspecting their content.
//
// Most programs should start with package relay/node, which builds a complete relay on this core.
//
// A [Server] is assembled from parts: a [Dialect] implements a wire protocol, a
// [transport.Listener] or an http.Handler supplies connections, and an [inbox.Store] holds
// messages that cannot be delivered yet. The zero Server relays between live connections
// only. A message takes this path:
//
//	bytes -> transport.Conn.Read            whole messages of bounded size
//	      -> read loop                      rate, then
//	      -> Session.Receive                dialect: parse, check, build one Message
//	      -> Port.Send, Port.Publish        router: live port? else inbox
//	      -> outbox                         never blocks
//	      -> transport.Conn.Write           coalesced
//
// The server owns the read and write loops, limits, queues and counters. A dialect has no
// goroutines, so it can be tested by calling Receive with bytes. The package imports no
// cryptography, not even through net/http or crypto/rand; a test enforces this.
//
// Application data is queued and stored as it was received, and is never logged.
package relay
