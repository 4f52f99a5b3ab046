package mesh_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http/httptest"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/ws"
)

// Two relays link with each other, and a client of the first writes to a client of the second.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	eastID, westID := newIdentity(), newIdentity()

	// West admits East by its key.
	westURL, stopWest := startRelay(ctx, &mesh.Config{Identity: westID, Admission: mesh.Closed{eastID.Public()}})
	defer stopWest()
	bobID := newIdentity()
	bob := connect(ctx, westURL, bobID)
	defer bob.Close()

	// East dials West. It needs PrivateAddresses only because West is on the same machine.
	west, err := mesh.ParsePeer(westURL + "#" + westID.Public().String())
	check(err)
	eastURL, stopEast := startRelay(ctx, &mesh.Config{
		Identity:         eastID,
		Dial:             ws.DialDirect,
		Peers:            []mesh.Peer{west},
		PrivateAddresses: true,
	})
	defer stopEast()
	alice := connect(ctx, eastURL, newIdentity())
	defer alice.Close()

	_, err = alice.Send(ctx, bobID.Public(), client.Text("hello from the east"))
	check(err)
	for letter, err := range bob.Messages(ctx) {
		check(err)
		fmt.Println(letter.Text())
		break
	}
	// Output: hello from the east
}

// startRelay serves a relay that keeps its messages in memory. For a durable one, see package inbox/disk.
func startRelay(ctx context.Context, config *mesh.Config) (url string, stop func()) {
	config.Logger = quiet
	m := mesh.New(config)
	server := &relay.Server{Inbox: inbox.NewMemory(nil), Mesh: m, Logger: quiet}
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx, server) }()
	web := httptest.NewServer(ws.Handler(server.Speak(brep.Dialect{Identity: config.Identity, Mesh: m}), nil))
	return "ws://" + web.Listener.Addr().String(), func() {
		web.Close()
		check(server.Close())
		check(<-done) // stores may be closed only now
	}
}

var quiet = slog.New(slog.DiscardHandler)

func connect(ctx context.Context, url string, id *crypto.Identity) *client.Client {
	c, err := client.New(ctx, &client.Config{Identity: id, Dial: ws.Dialer(url, nil), Logger: quiet})
	check(err)
	return c
}

func newIdentity() *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	check(err)
	return id
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
