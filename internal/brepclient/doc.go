// Package brepclient is the client side of a single connection in the binary dialect. It logs in,
// and sends and receives frames without interpreting their content. Package client adds
// reconnecting, resending, signing and sealing.
package brepclient
