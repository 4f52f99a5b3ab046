// Tenants embeds a relay behind a service's own login. Users of two tenants share it, and cannot
// reach each other. The policy is in policy.go.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := run(ctx, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer) error {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return err
	}
	// With a login by cookie, Origins keeps the pages of other sites from using it.
	n, err := node.New(node.Config{Identity: id, Policy: tenantPolicy(), Origins: []string{"https://app.example"}})
	if err != nil {
		return err
	}
	sessions := map[string]user{"cookie1": {"ann", "acme"}, "cookie2": {"bob", "acme"}, "cookie3": {"eve", "globex"}}
	service := httptest.NewServer(withLogin(sessions, n.Handler()))
	defer service.Close()
	defer n.Close()

	clients, keys := make(map[string]*client.Client), make(map[string]crypto.PublicKey)
	for cookie, u := range sessions {
		c, key, err := connect(ctx, service.URL, cookie)
		if err != nil {
			return err
		}
		defer c.Close()
		clients[u.name], keys[u.name] = c, key
	}

	report := func(action string, err error) {
		if err != nil {
			fmt.Fprintf(out, "%s: %v\n", action, err)
		} else {
			fmt.Fprintf(out, "%s: allowed\n", action)
		}
	}
	for _, name := range []string{"ann", "eve"} {
		c := clients[name]
		_, err = c.Send(ctx, keys["bob"], client.Text("hello"))
		report(name+" writes to bob", err)
		_, err = c.Watch(ctx, keys["bob"])
		report(name+" watches bob", err)
		_, err = c.JoinRoom(ctx, "acme/lobby")
		report(name+" joins acme/lobby", err)
		_, err = c.Subscribe(ctx, "acme/#")
		report(name+" subscribes to acme/#", err)
	}
	_, err = clients["eve"].Subscribe(ctx, "#")
	report("eve subscribes to #", err)
	_, err = clients["eve"].FindMatch(ctx, "acme/chess")
	report("eve plays acme/chess", err)
	if c, _, err := connect(ctx, service.URL, "none"); err != nil {
		fmt.Fprintln(out, "a stranger cannot connect")
	} else {
		_ = c.Close()
	}
	return nil
}

// connect logs in with a new identity and the service's cookie.
func connect(ctx context.Context, url, cookie string) (*client.Client, crypto.PublicKey, error) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, crypto.PublicKey{}, err
	}
	c, err := dial.Connect(ctx, url, id, &dial.Options{Header: http.Header{"Cookie": {"session=" + cookie}}})
	return c, id.Public(), err
}
