// Package node assembles a complete relay: a [relay.Server], the four dialects, health checks,
// and optionally listeners and links to other relays. It is what "sotto serve" runs.
//
//	id, err := crypto.LoadOrCreateIdentity("relay.key")
//	db, err := disk.Open("relay-data", nil)
//	n, err := node.New(node.Config{Identity: id, Store: db})
//	http.Handle("/sotto/", n.Handler())
//
// [New] returns a relay that is already working. Mount [Node.Handler] in an HTTP server, or set
// [Config.Listeners] and wait in [Node.Run], or do both. End it with [Node.Shutdown], and close
// the store afterwards.
//
// [Config] contains the options of the dialects and the mesh, so a new option needs no second field. Settings that several
// parts must agree on are derived. The handler looks only at the end of a path, because a configured prefix could
// disagree with the host's mux.
//
// The package reads no files, flags or environment variables. The store, certificates and key
// lists are passed in, so a program links only those that it uses. docs/embedding.md is the guide.
package node
