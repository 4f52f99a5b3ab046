//go:build long

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/direct"
	"github.com/sotto-relay/sotto/relay/client/pairing"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/relay/node"
)

// TestMain runs the examples in an empty directory.
func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	dir, err := os.MkdirTemp("", "letters")
	check(err)
	defer os.RemoveAll(dir)
	check(os.Chdir(dir))
	m.Run()
}

// startRelay stands for "sotto serve".
func startRelay() *node.Node {
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	n, err := node.New(node.Config{Identity: id, InMemory: true, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}})
	check(err)
	relayURL = n.URLs()[0]
	return n
}

// begin starts a relay, and does what the first lines of main do.
func begin() (ctx context.Context, alice, bob *client.Client, end func()) {
	n := startRelay()
	ctx = context.Background()
	alice = connect(ctx, "alice.key", nil)
	bob = connect(ctx, "bob.key", nil)
	return ctx, alice, bob, func() {
		alice.Close()
		bob.Close()
		n.Close()
	}
}

func Example() {
	defer startRelay().Close()
	main()
	// Output: sealed hello
}

func Example_topics() {
	ctx, alice, bob, end := begin()
	defer end()

	sub, err := bob.Subscribe(ctx, "sensors/#")
	check(err)
	defer sub.Close()
	_, err = alice.Publish(ctx, "sensors/attic", []byte("23.5"))
	check(err)
	for p, err := range sub.Messages(ctx) {
		check(err)
		if p.Gap {
			continue // some publications may have been missed
		}
		fmt.Println(p.Topic, string(p.Data)) // sensors/attic 23.5
		break
	}
	// Output: sensors/attic 23.5
}

func Example_rooms() {
	ctx, alice, bob, end := begin()
	defer end()

	bobsRoom, err := bob.JoinRoom(ctx, "lobby")
	check(err)
	defer bobsRoom.Leave()
	alicesRoom, err := alice.JoinRoom(ctx, "lobby")
	check(err)
	_, err = alicesRoom.Send(ctx, []byte("hi, all"))
	check(err)
	for p, err := range bobsRoom.Messages(ctx) {
		check(err)
		fmt.Println(string(p.Data)) // hi, all
		break
	}
	// Output: hi, all
}

func Example_groups() {
	ctx, alice, _, end := begin()
	defer end()

	dave := connect(ctx, "dave.key", func(c *client.Config) {
		c.AcceptGroup = func(ctx context.Context, i client.Invitation) bool { // may ask the user
			return i.From == alice.Key()
		}
	})
	defer dave.Close()

	group, err := alice.NewGroup(ctx)
	check(err)
	check(group.Add(ctx, dave.Key()))

	var doors *client.Subscription
	for g, err := range dave.JoinedGroups(ctx) { // his groups, and then each new one
		check(err)
		doors, err = g.Topics(client.NamesBlinded).Subscribe(ctx, "doors/+")
		check(err)
		break
	}
	_, err = group.Topics(client.NamesBlinded).Publish(ctx, "doors/front", []byte("open"))
	check(err)
	for p, err := range doors.Messages(ctx) {
		check(err)
		fmt.Println(string(p.Data)) // open
		break
	}
	// Output: open
}

func Example_calls() {
	ctx, alice, bob, end := begin()
	defer end()

	alicesMux, bobsMux := channel.New(alice, nil), channel.New(bob, nil)
	defer alicesMux.Close()
	defer bobsMux.Close()

	l, err := bobsMux.Listen(ctx, "upper", channel.Allow(alice.Key()))
	check(err)
	go l.Serve(func(ctx context.Context, from crypto.PublicKey, request []byte) ([]byte, error) {
		return bytes.ToUpper(request), nil
	})

	response, err := alicesMux.Call(ctx, bob.Key(), "upper", []byte("hello"))
	check(err)
	fmt.Println(string(response)) // HELLO
	// Output: HELLO
}

func Example_pairing() {
	ctx, alice, bob, end := begin()
	defer end()

	options := &pairing.Options{Purpose: "chess", Relay: relayURL}
	invitation, err := pairing.Invite(alice, options)
	check(err)
	typed := invitation.Code().String() // Alice shows it, and Bob types it
	go func() {
		toBob, err := invitation.Wait(ctx)
		check(err)
		defer toBob.Close()
		check(toBob.Send(ctx, []byte("e2e4")))
	}()

	code, err := pairing.ParseCode(typed) // Bob would now connect to code.Relay
	check(err)
	toAlice, err := pairing.Join(ctx, bob, code, options)
	check(err)
	defer toAlice.Close()
	move, err := toAlice.Receive(ctx)
	check(err)
	fmt.Println(toAlice.Peer() == alice.Key(), string(move)) // true e2e4
	// Output: true e2e4
}

func Example_http() {
	ctx, alice, bob, end := begin()
	defer end()

	site := channel.New(bob, nil)
	defer site.Close()
	web, err := site.Listen(ctx, "http", channel.Allow(alice.Key()))
	check(err)
	go http.Serve(web.NetListener(), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "hello, %s\n", r.RemoteAddr) // the visitor's authenticated key
	}))

	paths := direct.New(channel.Allow(bob.Key()), nil)
	mux := channel.New(alice, &channel.Options{Direct: paths})
	defer mux.Close()

	ch, err := mux.Dial(ctx, bob.Key(), "http")
	check(err)
	conn := ch.NetConn()
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	page, err := io.ReadAll(conn)
	fmt.Println(bytes.Contains(page, []byte("hello, "+alice.Key().String())), err)
	// Output: true <nil>
}

func Example_store() {
	defer startRelay().Close()
	ctx := context.Background()

	store, err := state.Open("erin-state")
	check(err)
	defer store.Close()
	erin := connect(ctx, "erin.key", func(c *client.Config) { c.Store = store })
	defer erin.Close()

	receipt, err := erin.Send(ctx, erin.Key(), client.Text("hello"))
	fmt.Println(receipt.Status, err)
	// Output: stored <nil>
}

func Example_shutdown() {
	defer startRelay().Close()
	ctx := context.Background()
	var err error

	frank := connect(ctx, "frank.key", nil)
	_, err = frank.Publish(ctx, "status/frank", []byte("stopping"), client.NoWait())
	check(err)
	stopping, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	check(frank.Shutdown(stopping)) // a *client.ShutdownError says what is left

	fmt.Println(frank.Err())
	// Output: client: closed
}
