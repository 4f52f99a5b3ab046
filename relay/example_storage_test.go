package relay_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A server that keeps letters, bans, groups' logs and files on disk, and serves them over WebSocket.
func ExampleServer_storage() {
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

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
