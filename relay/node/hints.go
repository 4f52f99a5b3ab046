package node

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

// silentFor is how long a client may say nothing before it is suspected of waiting for brep's
// challenge. In the other dialects the client speaks first.
const silentFor = 2 * time.Second

// hintInterval is the minimum time between two identical hints.
const hintInterval = time.Minute

// A hintLog tells the operator about clients that the relay is not configured for. It repeats a
// hint at most once in hintInterval. The texts contain no client input, so there are few.
type hintLog struct {
	log    *slog.Logger
	remedy func(scheme, dialect string) string

	mu     sync.Mutex
	logged map[[2]string]time.Time
}

func newHintLog(log *slog.Logger, remedy func(scheme, dialect string) string) *hintLog {
	return &hintLog{log: log, remedy: remedy, logged: make(map[[2]string]time.Time)}
}

func (h *hintLog) warn(problem, remedy string) {
	key := [2]string{problem, remedy}
	h.mu.Lock()
	due := time.Since(h.logged[key]) >= hintInterval
	if due {
		h.logged[key] = time.Now()
	}
	h.mu.Unlock()
	if due {
		h.log.Warn(problem, "remedy", remedy)
	}
}

// A dialectCheck logs the clients that speak another dialect than their listener.
type dialectCheck struct {
	hints           *hintLog
	name            string // of the listener, for the log
	scheme, dialect string
}

// watch examines the first message of a new connection.
func (d dialectCheck) watch(c transport.Conn) {
	conn, ok := c.(interface{ OnFirstRead(func([]byte, error)) })
	if !ok {
		return
	}
	timer := time.AfterFunc(silentFor, d.silent)
	conn.OnFirstRead(func(data []byte, err error) {
		timer.Stop()
		switch speaks := guessDialect(data); {
		case speaks == d.dialect:
		case speaks == "http":
			d.report("speaks HTTP or WebSocket", speaks)
		case speaks != "":
			d.report("speaks "+speaks, speaks)
		case d.scheme == "tcp" || d.scheme == "tls": // health checks connect and leave
		case errors.Is(err, transport.ErrTooLarge):
			if d.dialect != "blind" {
				d.report("began with a large message, so it may speak blind", "blind")
			}
		case err != nil:
			d.silent()
		}
	})
}

func (d dialectCheck) silent() {
	if d.dialect != "brep" {
		d.report("sent nothing, so it may be idle or waiting for the challenge of brep", "brep")
	}
}

func (d dialectCheck) report(observed, dialect string) {
	d.hints.warn(fmt.Sprintf("%s expects the %s dialect, but a client %s", d.name, d.dialect, observed), d.hints.remedy(d.scheme, dialect))
}

// defaultRemedy is the default of Config.Remedy.
func defaultRemedy(scheme, dialect string) string {
	switch {
	case dialect == "mailbox":
		return "set Config.Contacts to enable it"
	case dialect == invitationPage:
		return `add mux.Handle(prefix+"/demo/", demo.Handler()) beside Node.Handler, or make links with a LinkOptions.Page of your own`
	case dialect == downloadPage:
		return "mount demo.FileHandler(node.Handler()) in place of Node.Handler, and set Config.Brep.FileLinks"
	case dialect != "http" && (scheme == "ws" || scheme == "wss"):
		return "add /" + dialect + " to the client's URL"
	case dialect == "brep" || dialect == "json":
		return "add a Listener whose Dialect is " + dialect
	}
	return "point the client at a ws:// or wss:// URL"
}

// guessDialect returns the protocol that a message or a stream begins like, or "".
func guessDialect(b []byte) string {
	begins := func(prefix string) bool { return bytes.HasPrefix(b, []byte(prefix)) }
	switch {
	case begins("\x58\x01"):
		return "brep"
	case begins("\x00{"), begins("\x01\x00"):
		return "blind"
	case bytes.HasPrefix(bytes.TrimSpace(b), []byte("{")), begins("\x00"): // on a stream, a length comes first
		return "json"
	case begins("GET "), begins("POST"):
		return "http"
	}
	return ""
}

// handler returns h, which is a result of relay.Server.Speak, with the check added.
func (d dialectCheck) handler(h transport.Handler) transport.Handler {
	return struct {
		transport.HandlerFunc
		transport.Admitter
	}{func(c transport.Conn) { d.watch(c); h.HandleConn(c) }, h.(transport.Admitter)}
}

// A checkedListener applies a dialectCheck to its connections.
type checkedListener struct {
	transport.Listener
	check dialectCheck
}

func (l checkedListener) Accept() (transport.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.check.watch(c)
	}
	return c, err
}
