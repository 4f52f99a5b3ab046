package netconn

import "errors"

// ErrScheme is wrapped by errors that name the scheme to use instead of the one that was dialled.
var ErrScheme = errors.New("wrong scheme")

// ErrNoChallenge is wrapped by the error of a login that timed out, or was disconnected, before the
// server's first message. An HTTP server does that, because it waits for the client to speak first.
var ErrNoChallenge = errors.New("the server accepted the connection but sent no challenge")

// NoChallengeRemedy says what to do about [ErrNoChallenge] at a URL with the given scheme.
func NoChallengeRemedy(scheme string) string {
	switch scheme {
	case "tls":
		return "if this is a WebSocket port, use wss://"
	case "tcp":
		return "if this is a WebSocket port, use ws://; if it expects TLS, use wss:// or tls://"
	}
	return "check that the URL is that of a relay's brep dialect, usually at /brep"
}
