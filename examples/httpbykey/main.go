// Httpbykey runs an ordinary http.Server that opens no port, and reaches it by its key from an
// http.Client. Both connect out to a relay, which cannot read what they exchange.
//
//	go run ./examples/httpbykey
//
// starts a relay of its own. With -relay URL it uses that one instead.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	url := flag.String("relay", "", "the `URL` of a relay; if omitted, the example starts its own")
	flag.Parse()
	if err := run(context.Background(), *url, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// serve answers HTTP requests from one key, until the server is closed.
func serve(ctx context.Context, mux *channel.Mux, visitor crypto.PublicKey) (*http.Server, error) {
	l, err := mux.Listen(ctx, "http", channel.Allow(visitor))
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "hello, %s\n", r.RemoteAddr) // the visitor's authenticated key
	})}
	go server.Serve(l.NetListener())
	return server, nil
}

// newClient returns a client for URLs of the form http://KEY/path.
func newClient(mux *channel.Mux) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			key, err := crypto.ParsePublicKey(strings.TrimSuffix(address, ":80"))
			if err != nil {
				return nil, err
			}
			ch, err := mux.Dial(ctx, key, "http")
			if err != nil {
				return nil, err
			}
			return ch.NetConn(), nil
		},
	}}
}

func run(ctx context.Context, url string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if url == "" {
		relay, err := startRelay()
		if err != nil {
			return err
		}
		defer relay.Close()
		url = relay.URLs()[0]
	}
	host, err := join(ctx, url)
	if err != nil {
		return err
	}
	defer host.leave()
	visitor, err := join(ctx, url)
	if err != nil {
		return err
	}
	defer visitor.leave()

	server, err := serve(ctx, host.mux, visitor.key)
	if err != nil {
		return err
	}
	defer server.Close()

	page := "http://" + host.key.String() + "/"
	fmt.Fprintln(out, "GET", page)
	response, err := newClient(visitor.mux).Get(page)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(out, response.Body)
	return err
}

// A party is a new identity that is logged in at a relay.
type party struct {
	key   crypto.PublicKey
	mux   *channel.Mux
	leave func()
}

func join(ctx context.Context, url string) (*party, error) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, err
	}
	c, err := dial.Connect(ctx, url, id, nil)
	if err != nil {
		return nil, err
	}
	mux := channel.New(c, nil)
	return &party{id.Public(), mux, func() {
		mux.Close()
		c.Close()
	}}, nil
}

func startRelay() (*node.Node, error) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, err
	}
	return node.New(node.Config{
		Identity: id, InMemory: true, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}, Logger: slog.New(slog.DiscardHandler),
	})
}
