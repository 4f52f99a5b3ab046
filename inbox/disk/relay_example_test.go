package disk_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/metrics"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A server that keeps letters, bans, groups' logs and files on disk, and serves them over WebSocket.
func Example_server() {
	dir, err := os.MkdirTemp("", "sotto")
	check(err)
	defer os.RemoveAll(dir)
	id, err := crypto.LoadOrCreateIdentity(dir + "/relay.key")
	check(err)
	mux := http.NewServeMux()

	db, err := disk.Open(dir+"/relay-data", nil)
	check(err)
	defer db.Close()
	srv := &relay.Server{Inbox: db.Inbox(), State: db.State(), Files: db.Files()}
	defer srv.Close()
	mux.Handle("/relay", ws.Handler(srv.Speak(brep.Dialect{Identity: id, Logs: true}), nil))

	host := httptest.NewServer(mux)
	defer host.Close()
	ctx := context.Background()
	me, err := crypto.GenerateIdentity()
	check(err)
	c, err := dial.Connect(ctx, "ws://"+host.Listener.Addr().String()+"/relay", me, nil)
	check(err)
	defer c.Close()

	group, err := c.NewGroup(ctx)
	check(err)
	_, err = history.Open(ctx, group, "notes", nil)
	fmt.Println("log:", err)
	_, err = files.Put(ctx, c, strings.NewReader("hello"), nil)
	fmt.Println("file:", err)
	// Output:
	// log: <nil>
	// file: <nil>
}

// A durable relay with all four dialects, in the mux of an existing server, with its metrics.
func Example_node() {
	dir, err := os.MkdirTemp("", "sotto")
	check(err)
	defer os.RemoveAll(dir)
	mux := http.NewServeMux()

	id, err := crypto.LoadOrCreateIdentity(dir + "/identity")
	check(err)
	db, err := disk.Open(dir+"/store", nil)
	check(err)
	defer db.Close()
	n, err := node.New(node.Config{Identity: id, Store: db, Contacts: mailbox.Open{}})
	check(err)
	defer n.Close()
	mux.Handle("/sotto/", n.Handler())

	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.New(n.Server()), metrics.NewStore(db),
		metrics.NewMesh(n.Mesh()), metrics.NewUDP(n.UDPListeners()...))
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))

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

// wrapped is the disk store with another inbox. It inherits the files, backups and health checks.
type wrapped struct {
	*disk.DB
	inbox inbox.Store
}

func (w wrapped) Inbox() inbox.Store { return w.inbox }

// A node on a disk store whose puts are counted, with a client that connects in memory.
func Example_wrapped() {
	dir, err := os.MkdirTemp("", "sotto")
	check(err)
	defer os.RemoveAll(dir)
	ctx := context.Background()
	id, _ := crypto.GenerateIdentity()
	me, _ := crypto.GenerateIdentity()
	db, err := disk.Open(dir+"/store", nil)
	check(err)
	defer db.Close()

	var puts atomic.Int64
	counted := inbox.Wrap(db.Inbox(), inbox.Hooks{Observe: func(_ context.Context, call inbox.Call) {
		if call.Method == "Put" {
			puts.Add(1)
		}
	}})
	n, err := node.New(node.Config{Identity: id, Store: wrapped{db, counted}})
	check(err)
	defer n.Close()

	c, err := client.New(ctx, &client.Config{Identity: me, Dial: n.Dialer("brep")})
	check(err)
	defer c.Close()
	_, err = c.Send(ctx, me.Public(), client.Text("hello"), client.Until(client.Stored))
	check(err)
	fmt.Println("stored:", puts.Load())
	// Output: stored: 1
}
