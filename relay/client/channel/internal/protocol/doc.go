// Package protocol implements channels (spec channel.md) as state machines: a [Dialer] or an
// [Open] performs the handshake, and the resulting [Stream] is the record layer.
//
// Nothing here does I/O, starts a goroutine, takes a lock or reads the clock. The caller passes
// payloads in and out, supplies the time, and serializes access to each value.
package protocol
