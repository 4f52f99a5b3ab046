// Package mesh links relays of different operators, as specified in docs/spec/mesh.md.
// Relays discover one another, forward messages to the relay where the recipient is
// connected, and transfer the stored mail of clients that have moved. Only messages of
// [relay.RealmBrep] are forwarded.
//
// Relays do not trust one another. A client proves its location with an attachment, a signed
// statement that names its relay. Attachments are kept by the client's owners, three relays
// chosen by rendezvous hashing, which can withhold them but not forge them. Sealed messages
// move only for a valid attachment. If no attachment of a client has ever been seen, any
// linked relay can claim its other messages; see docs/reference/threats.md.
//
// A [Mesh] is the [relay.Forwarder] of a server, and takes over the connections of other
// relays from the brep dialect:
//
//	m := mesh.New(&mesh.Config{Identity: id, Dial: dial, Peers: peers})
//	server := &relay.Server{Inbox: db.Inbox(), State: db.State(), Mesh: m}
//	mux.Handle("/", ws.Handler(server.Speak(brep.Dialect{Identity: id, Mesh: m}), nil))
//	go m.Run(ctx, server)
//
// Give the Config and the dialect the same Identity, Advertise and SealedOnly; the Mesh logs an error
// if they differ, or if it is in use for five seconds without Run. Package relay/node does all this
// for you.
//
// A message stays in its link's window until the other relay's receipt arrives, and is returned to the server if the
// link dies. The work is done by the layers in mesh/internal.
//
// One mutex guards the state of a Mesh. Side effects, such as sending a frame or returning a
// message to the server, are queued and run in order by one goroutine, without the mutex.
// Callers therefore never wait for the network, and the messages for one recipient keep
// their order.
package mesh
