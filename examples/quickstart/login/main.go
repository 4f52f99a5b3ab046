// Login is the program of docs/embedding.md: a durable relay behind a service's own login.
package main

import (
	"context"
	"log"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
)

var address = "127.0.0.1:8080"

// sessions stands for your database of logins, which maps each secret to a user's ID.
var sessions sync.Map

type secretKey struct{}

// requireLogin admits requests that have a session cookie or a bearer token.
func requireLogin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		secret := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		if cookie, err := r.Cookie("session"); err == nil {
			secret = cookie.Value
		}
		if _, ok := sessions.Load(secret); !ok {
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), secretKey{}, secret)))
	})
}

// logins is asked about each connection after its handshake, and again at each Reload.
type logins struct{}

func (logins) Authenticate(ctx context.Context, _ relay.Credentials) (relay.Permit, error) {
	user, ok := sessions.Load(ctx.Value(secretKey{}))
	if !ok {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "logged out"}
	}
	own := []string{user.(string) + "/#"}
	return relay.Permit{
		Subject: user.(string),
		Topics:  &relay.TopicPermissions{Publish: own, Subscribe: own},
		Logs:    &relay.LogPermissions{Read: true, Write: true},
		Files:   &relay.FilePermissions{Read: true, Write: true},
	}, nil
}

func main() {
	sessions.Store("s3cret", "ann")
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	db, err := disk.Open("relay-data", nil)
	check(err)
	n, err := node.New(node.Config{
		Identity: id,
		Store:    db,
		Origins:  []string{"https://app.example"},
		Access:   logins{},
	})
	check(err)
	http.Handle("/sotto/", requireLogin(n.Handler()))
	host := &http.Server{Addr: address, ReadHeaderTimeout: 15 * time.Second}
	check(host.ListenAndServe())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
