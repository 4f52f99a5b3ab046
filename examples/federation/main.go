// Federation is three relays of different operators in one process, and clients of
// theirs, who write to one another as if there was one relay. Ann writes to Bob, who is
// at another relay; that relay stops, so her next message waits at hers; it comes back,
// and Bob logs in at the third relay, which fetches his mail.
//
//	go run ./examples/federation
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	slog.SetLogLoggerLevel(slog.LevelError) // that a relay is not there is the point
	if err := run(ctx, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// An operator runs one durable relay.
type operator struct {
	id    *crypto.Identity
	db    *disk.DB
	url   string
	mesh  mesh.Config
	relay *node.Node
}

func (o *operator) start() (err error) {
	o.relay, err = node.New(node.Config{Identity: o.id, Store: o.db, Mesh: &o.mesh, Listeners: []node.Listener{{URL: o.url}}})
	return err
}

// link starts a relay for each operator. Each admits all of them, and dials the earlier ones.
func link(dir string, operators ...*operator) (err error) {
	var keys mesh.Closed
	for i, o := range operators {
		if o.id, err = crypto.LoadOrCreateIdentity(fmt.Sprint(dir, "/identity", i)); err != nil {
			return err
		}
		keys = append(keys, o.id.Public())
	}
	var peers []mesh.Peer
	for i, o := range operators {
		o.url, o.mesh = "ws://127.0.0.1:0", mesh.Config{Peers: peers, Admission: keys, PrivateAddresses: true}
		if o.db, err = disk.Open(fmt.Sprint(dir, "/store", i), nil); err != nil {
			return err
		}
		if err := o.start(); err != nil {
			return err
		}
		o.url = o.relay.URLs()[0]
		peers = append(peers, mesh.Peer{Address: o.url, Key: &keys[i]})
	}
	return nil
}

// end closes what link has opened.
func (o *operator) end() {
	if o.relay != nil {
		_ = o.relay.Close()
	}
	if o.db != nil {
		_ = o.db.Close()
	}
}

// A person uses a client, at one relay at a time.
type person struct {
	name string
	id   *crypto.Identity
	*client.Client
}

func (p *person) login(ctx context.Context, o *operator) (err error) {
	p.Client, err = dial.Connect(ctx, o.url+"#"+o.id.String(), p.id, nil)
	return err
}

// write sends a text and returns how far it has come.
func (p *person) write(ctx context.Context, to *person, text string) (client.Status, error) {
	r, err := p.Send(ctx, to.id.Public(), client.Text(text))
	return r.Status, err
}

func (p *person) read(ctx context.Context, out io.Writer) error {
	for letter, err := range p.Messages(ctx) {
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s reads: %q (%v)\n", p.name, letter.Text(), letter.Protection)
		return nil
	}
	return ctx.Err()
}

func run(ctx context.Context, out io.Writer) error {
	dir, err := os.MkdirTemp("", "federation")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	oak, elm, fir := new(operator), new(operator), new(operator)
	defer func() { oak.end(); elm.end(); fir.end() }()
	if err := link(dir, oak, elm, fir); err != nil {
		return err
	}
	fmt.Fprintln(out, "oak, elm and fir are up")
	annID, errAnn := crypto.GenerateIdentity()
	bobID, errBob := crypto.GenerateIdentity()
	if err := errors.Join(errAnn, errBob); err != nil {
		return err
	}
	ann, bob := &person{name: "ann", id: annID}, &person{name: "bob", id: bobID}
	if err := errors.Join(ann.login(ctx, oak), bob.login(ctx, elm)); err != nil {
		return err
	}
	defer ann.Close()
	return talk(ctx, out, ann, bob, elm, fir)
}

func talk(ctx context.Context, out io.Writer, ann, bob *person, elm, fir *operator) error {
	if err := handed(ctx, ann, bob, "hello from oak"); err != nil {
		return err
	}
	fmt.Fprintln(out, "ann, at oak, writes to bob, at elm: handed")
	if err := bob.read(ctx, out); err != nil {
		return err
	}

	_ = bob.Close()
	_ = elm.relay.Close()
	fmt.Fprintln(out, "elm is down")
	status, err := ann.write(ctx, bob, "are you there?")
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "ann writes to bob:", status)

	if err := elm.start(); err != nil {
		return err
	}
	fmt.Fprintln(out, "elm is up again")
	if err := bob.login(ctx, fir); err != nil {
		return err
	}
	defer bob.Close()
	fmt.Fprintln(out, "bob comes to fir, which fetches his mail from oak")
	return bob.read(ctx, out)
}

// handed writes until the message is handed to a live session: the relays may be
// about to find one another.
func handed(ctx context.Context, from, to *person, text string) error {
	for {
		r, err := from.Send(ctx, to.id.Public(), client.Text(text), client.Ephemeral())
		var refused *client.RefusedError
		switch {
		case err == nil && r.Status == client.Handed:
			return nil
		case err != nil && !errors.As(err, &refused):
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
