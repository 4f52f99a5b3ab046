package direct

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"time"
)

// credentials authenticate the connections of one attempt.
type credentials struct {
	dials       bool // we have dialed the channels, so we are the TLS client
	certificate tls.Certificate
}

func newCredentials(dials bool) (credentials, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return credentials{}, err
	}
	template := new(x509.Certificate) // only its hash counts
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return credentials{dials, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}}, err
}

func (c *credentials) hash() [sha256.Size]byte { return sha256.Sum256(c.certificate.Certificate[0]) }

var errCertificate = errors.New("direct: the certificate is not the one that the peer announced")

// authenticate runs TLS on conn with the holder of the certificate that has the given hash. The listener
// also waits until the dialer has selected conn.
func (c *credentials) authenticate(ctx context.Context, conn net.Conn, theirs [sha256.Size]byte) (*carrier, error) {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{c.certificate},
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, // the hash replaces the chain of trust
		VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) error {
			if len(chain) != 1 || sha256.Sum256(chain[0]) != theirs {
				return errCertificate
			}
			return nil
		},
	}
	side := tls.Server
	if c.dials {
		side = tls.Client
	}
	socket := &socket{Conn: conn}
	secure, started := side(socket, config), time.Now()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err := secure.Handshake()
	roundTrip := time.Since(started)
	if err == nil && !c.dials {
		_, err = io.ReadFull(secure, make([]byte, 1))
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	return &carrier{socket: socket, conn: secure, roundTrip: roundTrip, writing: make(chan struct{}, 1)}, nil
}
