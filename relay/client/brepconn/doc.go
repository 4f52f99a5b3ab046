// Package brepconn has what users of package client need to know of a single connection in the binary dialect: the
// [RelayError] with which a relay ends it, and its [Framing] on a stream. It does not link the server.
package brepconn
