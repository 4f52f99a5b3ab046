package relay

import "runtime/debug"

// A Trace is a set of hooks for observing a [Server]. Any of them may be nil. They are
// called synchronously, possibly concurrently, and must return quickly. They must start a
// goroutine to call methods that wait for sessions to end (Kick, Block, Drain, Shutdown,
// Close). Panics are recovered and logged.
type Trace struct {
	Opened  func(ConnInfo)           // a connection was admitted
	Claimed func(ConnInfo, Address)  // a session claimed an address
	Closed  func(ConnInfo, *Refusal) // a connection ended; CodeNone if the peer disconnected
	Turned  func(ConnInfo, *Refusal) // a connection was not admitted
	Load    func(Tier)               // the load tier changed
}

func (s *Server) trace(f func(*Trace)) {
	if s.Trace == nil {
		return
	}
	defer func() {
		if v := recover(); v != nil {
			s.log.Error("trace panicked", "panic", v, "stack", string(debug.Stack()))
		}
	}()
	f(s.Trace)
}
