package stream

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
)

// ClientTLS shakes hands with the server at address, over nc, which it closes if
// that fails. config may be nil; without a ServerName it is that of the address.
func ClientTLS(ctx context.Context, nc net.Conn, config *tls.Config, address string) (*tls.Conn, error) {
	config = config.Clone()
	if config == nil {
		config = new(tls.Config)
	}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address)
	}
	// net/http adds h2 to a config that is shared with it, but none of our transports speaks HTTP/2.
	config.NextProtos = slices.DeleteFunc(slices.Clone(config.NextProtos), func(p string) bool { return p == "h2" })
	t := tls.Client(nc, config)
	if err := t.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, err
	}
	return t, nil
}

// TLSRejected reports whether err is a failure of a TLS handshake that would happen again: the
// certificate is not trusted, the server does not speak TLS, or it refuses this client.
func TLSRejected(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		// Servers send this alert while they cannot obtain a certificate.
		const internalError tls.AlertError = 80
		return op.Err.Error() != internalError.Error()
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	return untrusted || notTLS
}
