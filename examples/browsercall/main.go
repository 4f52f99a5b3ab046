// Browsercall serves a page that calls a Go handler over a channel.
//
//	go run ./examples/browsercall
//
// prints where to open the page, and runs until it is interrupted. The handler is a client of the
// relay, as the page is, so it could run on any machine and needs no open port. The page's side is
// in page/main.js.
package main

import (
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

//go:embed page
var files embed.FS

// greet is the handler. from is the caller's authenticated key.
func greet(_ context.Context, from crypto.PublicKey, request []byte) ([]byte, error) {
	name := strings.TrimSpace(string(request))
	if name == "" {
		return nil, errors.New("please enter a name")
	}
	return fmt.Appendf(nil, "Hello from Go, %s! Your key is %v.", name, from), nil
}

// serveCalls answers calls until ctx ends. It calls ready once the handler can be reached.
func serveCalls(ctx context.Context, id *crypto.Identity, url string, ready func()) error {
	c, err := dial.Connect(ctx, url, id, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	mux := channel.New(c, nil)
	defer mux.Close()
	l, err := mux.Listen(ctx, "greet", channel.AllowAll) // or channel.Allow(keys...)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	ready()
	if err := l.Serve(greet); ctx.Err() == nil {
		return err
	}
	return nil
}

func main() {
	listen := flag.String("listen", "127.0.0.1:8080", "the `ADDRESS` of the page and the relay")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	slog.SetLogLoggerLevel(slog.LevelWarn) // hides the notice of a first contact with the relay
	if err := run(ctx, os.Stdout, *listen); err != nil {
		log.Fatal(err)
	}
}

// run serves the page, a relay and the handler until ctx ends.
func run(ctx context.Context, out io.Writer, listen string) error {
	relayID, err := crypto.GenerateIdentity()
	if err != nil {
		return err
	}
	handlerID, err := crypto.GenerateIdentity()
	if err != nil {
		return err
	}
	relay, err := node.New(node.Config{Identity: relayID, InMemory: true})
	if err != nil {
		return err
	}
	defer relay.Close()

	page, _ := fs.Sub(files, "page") // the name is valid
	routes := http.NewServeMux()
	routes.Handle("/", http.FileServerFS(page))
	routes.Handle("/brep", relay.Handler())
	routes.Handle(demo.Path, demo.Handler()) // has a build of the TypeScript client
	routes.HandleFunc("/handler-key", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, handlerID.Public()) })

	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", listen)
	if err != nil {
		return err
	}
	web := &http.Server{Handler: routes, ReadHeaderTimeout: 5 * time.Second}
	defer web.Close()
	go func() { _ = web.Serve(l) }()

	return serveCalls(ctx, handlerID, fmt.Sprintf("ws://%v/brep", l.Addr()), func() {
		fmt.Fprintf(out, "open http://%v\n", l.Addr())
	})
}
