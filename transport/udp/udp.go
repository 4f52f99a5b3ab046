// Package udp provides sessions over UDP: [NewListener] for servers and [Dialer] for clients.
// Each datagram is one message. Datagrams can be lost, duplicated or reordered; the package
// neither retransmits nor sorts them.
//
// The package is independent of dialects. The function Demux in [Options] classifies each
// datagram as one that opens a session, one that carries the name and token of a session, or
// neither.
//
//	sockets, err := udp.Listen(ctx, "127.0.0.1:9000", 1)
//	listener := udp.NewListener(sockets, &udp.Options{Demux: demux})
//	conn, err := listener.Accept()
//
//	conn, err := udp.Dialer("127.0.0.1:9000", nil)(ctx)
//
// Both ends are a [transport.Conn]; package transport says how to use it. Nothing is encrypted.
// For the json dialect, pass the function Demux of package relay/dialect/jsonmsg.
//
// # Sessions
//
// A session starts with an opening datagram, which is the first message that its Conn reads.
// Further opening datagrams from the same source (IP address and port) go to the same session;
// if two sessions are at one source, to the one that was there first. Since opening datagrams
// can be spoofed, they never move a session or validate its address.
//
// All other datagrams of a session carry its name and a token of 128 random bits, as 32
// hexadecimal digits. The dialect issues tokens through the [transport.Datagram] that
// Conn.Value returns for [transport.DatagramKey]. A valid pair from another source moves the
// session there. Datagrams with an invalid pair are dropped silently, as are those without one,
// unless Options.Answer replies to them.
//
// A token is valid until a newer token of the session has been used. A session has at most 16
// valid tokens; issuing another revokes the second oldest.
//
// # Address validation
//
// A session is proven once a token comes back from the source it was issued to. It remains
// proven if only the port changes, except at one of Options.TrustedProxies. At another IP address
// it is unproven again, and tokens from before the move cannot prove it. So the holder of a token
// cannot direct traffic at a victim by spoofing the victim's address.
//
// A dialect should reply with a new token whenever it reads a datagram with a valid pair while
// Proven is false. That is how the peer gets a token for its new address.
//
// To limit amplification, an unproven session is sent at most three times the payload bytes
// received from its current source. The first message after the first Renew, which carries the
// token, is exempt. Messages over the limit are dropped and counted. A relay enforces a
// stricter limit of its own, so that messages wait instead.
//
// # Connections
//
// The listener's Conns implement [transport.TryWriter] and [transport.Batcher]. All messages
// are Binary, and the peer is not notified of Close. Read returns io.EOF after
// Options.IdleTimeout without a datagram. Datagrams that overflow the receive queue are dropped
// and counted.
//
// Write waits for the send rate (Options.PaceRate) and for space in the socket buffer; TryWrite
// returns 0 instead. Messages that cannot be sent, because they are too large or the network is
// unreachable, are dropped and counted.
//
// An idle session holds a timer, but no goroutine or buffer. The first Accept starts one
// goroutine per socket. The operating system chooses the source address of replies, so on a
// host with several addresses, use one socket per address instead of a wildcard socket.
package udp
