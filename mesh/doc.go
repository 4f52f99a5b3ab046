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
// A mesh is not a cluster: relays share no store, and topics and rooms stay on their own relay.
//
// # Setting up a relay
//
// With package relay/node, set Config.Mesh, and the node does the rest. Without a node, make a
// [Mesh] the [relay.Forwarder] of a server, and give it to the brep dialect, which passes it
// the connections of other relays:
//
//	peer, err := mesh.ParsePeer("wss://relay.example.net#" + peerKey)
//	m := mesh.New(&mesh.Config{Identity: id, Dial: ws.DialDirect, Peers: []mesh.Peer{peer}, State: db.State()})
//	server := &relay.Server{Inbox: db.Inbox(), State: db.State(), Mesh: m}
//	mux.Handle("/", ws.Handler(server.Speak(brep.Dialect{Identity: id, Mesh: m}), nil))
//	done := make(chan error, 1)
//	go func() { done <- m.Run(ctx, server) }()
//
// Here id is a *crypto.Identity, db comes from package inbox/disk, ws is package transport/ws, and
// brep is package relay/dialect/brep. The other relay must list this relay in its Peers, or admit
// this relay's key with its [Admission]. Private and loopback addresses are never dialled unless
// Config.PrivateAddresses is set.
//
// Give the Config and the dialect the same Identity, Advertise and SealedOnly. The Mesh logs an
// error if they differ, or if it is in use for five seconds without Run.
//
// A program calls [New], [Mesh.Run] once, and [Mesh.Stats] at any time. The other methods are for the
// server and the dialect.
//
// Closing the server stops the Mesh, and Run then writes the Mesh's state once more. So close the
// server, wait for Run to return, and only then close the stores.
//
// # Implementation
//
// A message stays in its link's window until the other relay's receipt arrives, and is returned to the server if the
// link dies. The work is done by the layers in mesh/internal.
//
// One mutex guards the state of a Mesh. Side effects, such as sending a frame or returning a
// message to the server, are queued and run in order by one goroutine, without the mutex.
// Callers therefore never wait for the network, and the messages for one recipient keep
// their order.
package mesh
