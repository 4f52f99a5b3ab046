// Package direct lets channels leave the relay for a direct connection between the two machines:
//
//	mux := channel.New(c, &channel.Options{Direct: direct.New(channel.Allow(friend), nil)})
//
// Nothing else changes. A channel opens through the relay as always. When channels to a peer have been in use
// for a second or have carried 1 MiB, the two try to connect over TCP, if both allow it. Then the channels
// move there. They return to the relay when the connection fails or is much slower, without losing a byte,
// and the dialer tries again later. While they are direct they survive an outage of the relay, but new
// channels wait for it. [channel.Channel.Path] and [Options].Changed tell which way is in use. A
// connection serves the channels that one Mux has dialed, so two peers that dial each other have two.
//
// Machines in one network, or of which one has a public address, need nothing more. Two machines behind
// different routers need a relay that serves STUN, and routers that keep a connection's port.
//
// # Privacy
//
// An allowed peer learns this machine's local and public addresses, and can make it try up to eight
// addresses of the peer's choice. The relay's limits and bans do not apply to a direct connection, but
// [client.Client.Block] closes it. No socket is opened before both sides have agreed, or if the client
// reaches its relay through a proxy or with a DialOptions.Dial of its own. See docs/reference/threats.md.
//
// # Limits
//
// A Mux keeps up to 64 direct connections, runs 4 attempts at once, and starts 30 a minute. One key may have
// 16, 2 and 15 of them. A connection closes after a minute without channels.
package direct
