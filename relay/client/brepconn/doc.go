// Package brepconn is the client side of a single connection in the binary dialect. It logs in,
// and sends and receives frames without interpreting their content. Package client adds
// reconnecting, resending, signing and sealing.
//
// The package does not link the server. Package brep, which does, has aliases for its names.
package brepconn
