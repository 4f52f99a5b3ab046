package stream

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/sotto-relay/sotto/internal/netconn"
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

// ExplainNoTLS adds the remedy to an error of ClientTLS if the server answered without TLS. plain is
// the scheme to suggest unless the answer was HTTP. Other errors, and nil, are returned unchanged.
func ExplainNoTLS(err error, plain string) error {
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	if !ok || record.Conn == nil { // Conn is set only for the first record
		return err
	}
	if string(record.RecordHeader[:]) == "HTTP/" {
		plain = "ws"
	}
	return fmt.Errorf("%w; %w: this port does not speak TLS, so use %s:// (unencrypted) or a port that does", err, netconn.ErrScheme, plain)
}

// ErrWantsTLS describes a response for which [WantsTLS] is true.
var ErrWantsTLS = fmt.Errorf("%w: this port expects TLS, so use wss:// instead of ws://", netconn.ErrScheme)

// WantsTLS reports whether a response is the one that net/http or nginx gives to plain HTTP on a TLS port.
func WantsTLS(status int, body io.Reader) bool {
	if status != 400 {
		return false
	}
	text, _ := io.ReadAll(body)
	return bytes.Contains(text, []byte("HTTP request to an HTTPS server")) || bytes.Contains(text, []byte("HTTP request was sent to HTTPS port"))
}
