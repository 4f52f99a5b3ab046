package node_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/certs"
	"github.com/sotto-relay/sotto/transport/ws"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// db stands for the relay's store, such as the result of disk.Open.
var db interface {
	node.Store
	Close() error
}

// A relay with all four dialects, in the mux of an existing server. Package inbox/disk has this example with a durable store.
func Example() {
	mux := http.NewServeMux()

	id, err := crypto.GenerateIdentity()
	check(err)
	n, err := node.New(node.Config{Identity: id, InMemory: true, Contacts: mailbox.Open{}})
	check(err)
	defer n.Close()
	mux.Handle("/sotto/", n.Handler())

	host := httptest.NewServer(mux)
	defer host.Close()
	ctx := context.Background()
	me, err := crypto.GenerateIdentity()
	check(err)
	c, err := dial.Connect(ctx, host.URL+"/sotto/", me, nil)
	check(err)
	defer c.Close()
	receipt, err := c.Send(ctx, id.Public(), client.Text("for later"))
	check(err)
	fmt.Println(receipt.Status)
	// Output: stored
}

// A relay with listeners of its own, until it is interrupted.
func ExampleNode_Run() {
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)

	cert, err := certs.LoadFiles("relay.crt", "relay.pem", nil)
	check(err)
	n, err := node.New(node.Config{
		Identity: id,
		Store:    db,
		Listeners: []node.Listener{
			{URL: "wss://:443", TLS: cert.Config()},
			{URL: "tls://:7443", TLS: cert.Config()},
		},
		Reloaders: []func() error{cert.Reload},
	})
	check(err)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	check(n.Run(ctx))
}

func ExampleNode_Shutdown() {
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	n, err := node.New(node.Config{Identity: id, Store: db})
	check(err)
	host := &http.Server{Handler: n.Handler(), ReadHeaderTimeout: 15 * time.Second}

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	check(errors.Join(n.Shutdown(ctx), host.Shutdown(ctx), db.Close()))
}

func ExampleConfig_policy() {
	id, err := crypto.GenerateIdentity()
	check(err)

	n, err := node.New(node.Config{
		Identity: id,
		InMemory: true,
		Policy: relay.Policy{Connect: func(_ context.Context, c relay.ConnInfo) error {
			if c.Dialect != "brep" {
				return &relay.Refusal{Code: relay.CodeDenied, Reason: "only brep is allowed"}
			}
			return nil
		}},
		Limits: relay.Limits{Dialects: map[string]relay.DialectLimits{
			"brep": {InboxMessages: 100, InboxTTL: 24 * time.Hour},
		}},
	})
	check(err)
	defer n.Close()

	host := httptest.NewServer(n.Handler())
	defer host.Close()
	conn, err := ws.Dialer("ws://"+host.Listener.Addr().String()+"/blind", nil)(context.Background())
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	_, _, err = conn.Read()
	closed, _ := errors.AsType[*transport.CloseError](err)
	fmt.Println(closed.Code == transport.ClosePolicy)
	// Output: true
}

// TestInMemory connects to a node without a port or real time.
func TestInMemory(t *testing.T) {
	defer slog.SetLogLoggerLevel(slog.SetLogLoggerLevel(slog.LevelWarn))
	id, err := crypto.GenerateIdentity()
	check(err)
	me, err := crypto.GenerateIdentity()
	check(err)

	synctest.Test(t, func(t *testing.T) {
		n, err := node.New(node.Config{Identity: id})
		check(err)
		defer n.Close()
		c, err := client.New(t.Context(), &client.Config{Identity: me, Dial: func(context.Context) (transport.Conn, error) {
			return n.Server().Dial(brep.Dialect{Identity: id}), nil
		}})
		check(err)
		defer c.Close()
		if receipt, err := c.Send(t.Context(), id.Public(), client.Text("hello")); receipt.Status != client.Stored {
			t.Error(receipt.Status, err)
		}
	})
}
