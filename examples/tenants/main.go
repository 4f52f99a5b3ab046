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
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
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
	users := new(directory)
	n, err := node.New(node.Config{
		Identity: id, InMemory: true, Policy: tenantPolicy(users), Contacts: users, Origins: []string{"https://app.example"},
	})
	if err != nil {
		return err
	}
	sessions := map[string]user{"cookie1": {"ann", "acme"}, "cookie2": {"bob", "acme"}, "cookie3": {"eve", "globex"}}
	service := httptest.NewServer(withLogin(sessions, n.Handler()))
	defer service.Close()
	defer n.Close()

	devices := make(map[string]*device)
	for cookie, u := range sessions {
		if devices[u.name], err = connect(ctx, service.URL, cookie); err != nil {
			return err
		}
		defer devices[u.name].Close()
	}
	bob := devices["bob"].key

	report := func(action string, err error) {
		if err != nil {
			fmt.Fprintf(out, "%s: %v\n", action, err)
		} else {
			fmt.Fprintf(out, "%s: allowed\n", action)
		}
	}
	for _, name := range []string{"ann", "eve"} {
		c := devices[name]
		_, err = c.Send(ctx, bob, client.Text("hello"))
		report(name+" writes to bob", err)
		_, err = c.mailbox.Store(ctx, bob, "hello")
		report(name+" writes to bob's mailbox", err)
		_, err = c.Watch(ctx, bob)
		report(name+" watches bob", err)
		_, err = c.JoinRoom(ctx, "acme/lobby")
		report(name+" joins acme/lobby", err)
		_, err = c.Subscribe(ctx, "acme/#")
		report(name+" subscribes to acme/#", err)
	}
	_, err = devices["eve"].Subscribe(ctx, "#")
	report("eve subscribes to #", err)
	_, err = devices["eve"].FindMatch(ctx, "acme/chess")
	report("eve plays acme/chess", err)
	if c, err := connect(ctx, service.URL, "none"); err != nil {
		fmt.Fprintln(out, "a stranger cannot connect")
	} else {
		_ = c.Close()
	}
	return nil
}

// A device is a user's client.
type device struct {
	*client.Client
	mailbox *mailbox.Client
	key     crypto.PublicKey
}

// connect logs in with a new identity and the service's cookie.
func connect(ctx context.Context, url, cookie string) (*device, error) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, err
	}
	d, header := &device{key: id.Public()}, "session="+cookie
	d.mailbox, err = mailbox.NewClient(&mailbox.ClientOptions{URL: url, Identity: id, HTTP: &http.Client{Transport: withCookie(header)}})
	if err != nil {
		return nil, err
	}
	d.Client, err = dial.Connect(ctx, url, id, &dial.Options{Header: http.Header{"Cookie": {header}}})
	return d, err
}

// withCookie is an http.RoundTripper that adds a cookie to each request.
type withCookie string

func (c withCookie) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Cookie", string(c))
	return http.DefaultTransport.RoundTrip(r)
}
