// Package brepconn describes a single connection in the binary dialect, as far as users of package client need it.
// [RelayError] is the error with which a relay ends a connection, and [Framing] splits a stream into frames. The
// package does not link the server.
package brepconn
