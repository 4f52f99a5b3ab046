package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"testing"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/pairing"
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
	n, err := node.New(node.Config{Identity: id, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}})
	check(err)
	relayURL = n.URLs()[0]
	return n
}

// begin starts a relay, and does what the first lines of main do.
func begin() (ctx context.Context, alice, bob *client.Client, bobKey crypto.PublicKey, end func()) {
	n := startRelay()
	ctx = context.Background()
	alice, _ = connect(ctx, "alice.key")
	bob, bobKey = connect(ctx, "bob.key")
	return ctx, alice, bob, bobKey, func() {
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
	ctx, alice, bob, _, end := begin()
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
	ctx, alice, bob, _, end := begin()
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
	ctx, alice, _, _, end := begin()
	defer end()

	daveID, err := crypto.LoadOrCreateIdentity("dave.key")
	check(err)
	config, err := dial.Config(relayURL, daveID, nil)
	check(err)
	config.AcceptGroup = func(ctx context.Context, i client.Invitation) bool { // may ask the user
		return i.From == alice.Pairing().Key
	}
	dave, err := client.New(ctx, config)
	check(err)
	defer dave.Close()

	group, err := alice.NewGroup(ctx)
	check(err)
	check(group.Add(ctx, daveID.Public()))

	var doors *client.Subscription
	for g, err := range dave.JoinedGroups(ctx) { // his groups, and then each new one
		check(err)
		doors, err = g.Topics(client.NamesClear).Subscribe(ctx, "doors/+")
		check(err)
		break
	}
	_, err = group.Topics(client.NamesClear).Publish(ctx, "doors/front", []byte("open"))
	check(err)
	for p, err := range doors.Messages(ctx) {
		check(err)
		fmt.Println(string(p.Data)) // open
		break
	}
	// Output: open
}

func Example_files() {
	ctx, alice, _, _, end := begin()
	defer end()
	photo := bytes.Repeat([]byte("sotto"), 100_000)
	check(os.WriteFile("photo.jpg", photo, 0o600))

	// Carol accepts files of up to 100 MiB into the directory "received".
	carolID, err := crypto.LoadOrCreateIdentity("carol.key")
	check(err)
	config, err := dial.Config(relayURL, carolID, nil)
	check(err)
	done := make(chan client.FileEvent, 1) // room for the one file that she expects
	config.Files = &client.FilePolicy{
		Accept: client.SaveTo("received", client.SaveLimits{Size: 100 << 20}),
		Event: func(e client.FileEvent) { // must return quickly
			if e.Path != "" || e.Err != nil {
				done <- e
			}
		},
	}
	carol, err := client.New(ctx, config)
	check(err)
	defer carol.Close()

	// Alice sends her one.
	f, err := os.Open("photo.jpg")
	check(err)
	defer f.Close()
	info, err := f.Stat()
	check(err)
	check(alice.SendFile(ctx, carolID.Public(), client.FileSource{Name: info.Name(), Size: info.Size(), Content: f}))
	e := <-done
	fmt.Println(e.Path, e.Err) // received/photo.jpg <nil>

	saved, err := os.ReadFile(e.Path)
	check(err)
	fmt.Println(bytes.Equal(saved, photo))
	// Output:
	// received/photo.jpg <nil>
	// true
}

func Example_calls() {
	ctx, alice, bob, bobKey, end := begin()
	defer end()

	alicesMux, bobsMux := channel.New(alice, nil), channel.New(bob, nil)
	defer alicesMux.Close()
	defer bobsMux.Close()
	aliceKey := alice.Pairing().Key

	l, err := bobsMux.Listen(ctx, "upper", channel.Allow(aliceKey))
	check(err)
	go l.Serve(func(ctx context.Context, from crypto.PublicKey, request []byte) ([]byte, error) {
		return bytes.ToUpper(request), nil
	})

	response, err := alicesMux.Call(ctx, bobKey, "upper", []byte("hello"))
	check(err)
	fmt.Println(string(response)) // HELLO
	// Output: HELLO
}

func Example_pairing() {
	ctx, alice, bob, _, end := begin()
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
	fmt.Println(toAlice.Peer() == alice.Pairing().Key, string(move)) // true e2e4
	// Output: true e2e4
}

func Example_store() {
	defer startRelay().Close()
	ctx := context.Background()
	id, err := crypto.GenerateIdentity()
	check(err)
	config, err := dial.Config(relayURL, id, nil)
	check(err)

	db, err := disk.Open("client-state", nil)
	check(err)
	defer db.Close()
	config.Store = db.State()

	c, err := client.New(ctx, config)
	check(err)
	defer c.Close()
	receipt, err := c.Send(ctx, id.Public(), client.Text("hello"), client.Until(client.Stored))
	fmt.Println(receipt.Status, err)
	// Output: stored <nil>
}
