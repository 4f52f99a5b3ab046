package netconn

// A PrefixWriter is a transport.Conn that can write a message from two slices, so that connections can
// share the bytes of messages that differ only at the start.
type PrefixWriter interface {
	// WritePrefixed writes one binary message that consists of prefix and body. It is like Write if wait
	// is set, and otherwise like TryWrite. The prefix must be shorter than 1 KiB.
	WritePrefixed(prefix, body []byte, wait bool) (n int, err error)
}
