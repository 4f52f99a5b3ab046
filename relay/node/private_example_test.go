package node_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

// A memoryStore stands for a durable store, such as the result of disk.Open.
type memoryStore struct {
	inbox inbox.Store
	state inbox.State
}

func (s memoryStore) Inbox() inbox.Store { return s.inbox }
func (s memoryStore) State() inbox.State { return s.state }

func ExampleConfig_private() {
	dir, err := os.MkdirTemp("", "sotto")
	check(err)
	defer os.RemoveAll(dir)
	const token = "4f1c9a7e0b3d5862c7e1a94d20b6f835"
	check(os.WriteFile(dir+"/tokens", []byte(token), 0o600))
	id, err := crypto.GenerateIdentity()
	check(err)
	db := memoryStore{inbox.NewMemory(nil), inbox.NewMemoryState(nil)}

	members, err := access.Open(access.Config{TokenFile: dir + "/tokens"})
	check(err)
	n, err := node.New(node.Config{Identity: id, Store: db, Access: members})
	check(err)
	defer n.Close()

	host := httptest.NewTLSServer(n.Handler())
	defer host.Close()
	certFile := dir + "/tls.crt"
	check(os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: host.Certificate().Raw}), 0o600))
	ctx, url := context.Background(), host.URL
	me, err := crypto.GenerateIdentity()
	check(err)

	cert, err := os.ReadFile(certFile)
	check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	c, err := dial.Connect(ctx, url, me, &dial.Options{Token: token, TLS: &tls.Config{RootCAs: roots}})
	check(err)
	defer c.Close()
	fmt.Println("with a token:", c.Err() == nil)

	_, err = dial.Connect(ctx, url, me, &dial.Options{TLS: &tls.Config{RootCAs: roots}})
	fmt.Println("without one:", err == nil)
	// Output:
	// with a token: true
	// without one: false
}

func ExampleConfig_wake() {
	id, err := crypto.GenerateIdentity()
	check(err)
	push := func(ctx context.Context, user crypto.PublicKey) error {
		slog.InfoContext(ctx, "sending a push notification", "user", user)
		return nil
	}

	n, err := node.New(node.Config{Identity: id, InMemory: true, Wake: func(ctx context.Context, a relay.Address) error {
		if key, ok := a.Key(); ok && a.Realm == relay.RealmBrep {
			return push(ctx, key)
		}
		return nil
	}})
	check(err)
	defer n.Close()
}
