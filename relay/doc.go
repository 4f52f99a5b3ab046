// Package relay implements an embeddable blind message relay. It routes messages between
// addresses, stores them for offline recipients and fans them out to groups, without
// inspecting their content.
//
// Most programs should start with package [github.com/sotto-relay/sotto/relay/node], which builds a
// complete relay on this core; docs/embedding.md is the guide. From this package they then need
// [Policy] to decide who may do what, [Limits], and the methods of [Server] that list and end sessions.
// [Server.Dial] connects a client in memory, for tests. [Port], [Session] and [Dialect] are needed only
// to implement another wire protocol.
//
// [Message] is an alias, whose fields are documented at
// [github.com/sotto-relay/sotto/relay/msg.Message]. An [Address] is a name within a dialect's realm;
// [KeyAddress] returns that of a client's key.
//
// # Storage, logs and files
//
// The zero Server stores nothing. It has a field for each of three stores, and package inbox/disk provides them all:
//
//	srv := &relay.Server{
//		Inbox: db.Inbox(), // waiting messages, and the logs of groups
//		State: db.State(), // bans, cards, records and retained values
//		Files: db.Files(), // the contents of stored files
//	}
//	dialect := brep.Dialect{Identity: id, Logs: true} // without Logs, groups have no chats or documents
//	http.Handle("/relay", ws.Handler(srv.Speak(dialect), nil))
//
// To keep everything in memory, use inbox.NewMemory(nil) and new(blob.Memory), and leave State nil.
// Close the Server before its stores.
//
// # Design
//
// A [Server] is assembled from parts: a [Dialect] implements a wire protocol, a
// [transport.Listener] or an http.Handler supplies connections, and an [inbox.Store] holds
// messages that cannot be delivered yet. A message takes this path:
//
//	bytes -> transport.Conn.Read            whole messages of bounded size
//	      -> read loop                      rate, then
//	      -> Session.Receive                dialect: parse, check, build one Message
//	      -> Port.Send, Port.Publish        router: live port? else inbox
//	      -> outbox                         never blocks
//	      -> transport.Conn.Write           coalesced
//
// The server owns the read and write loops, limits, queues and counters. A Session needs no goroutine
// of its own, so it can be tested by calling Receive with bytes. The package imports no
// cryptography, not even through net/http or crypto/rand; a test enforces this.
//
// Application data is queued and stored as it was received, and is never logged.
package relay
