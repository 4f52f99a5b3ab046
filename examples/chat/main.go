// Chat is a conversation between two terminals over a relay that cannot read it.
//
//	go run ./examples/chat
//
// starts a relay on this machine and prints the one command that joins it from
// another terminal. All that the two need of each other is an address: the key
// that messages are sealed to. Compare fingerprints over the telephone to know
// that nobody is in between. Either side can speak first: what the host types before
// a guest has joined is sent to the first guest.
//
// An identity is kept in a file for each -name, so who comes back gets what was
// written meanwhile. The relay keeps that in memory and ends with the program that
// started it. Standard input may be a pipe: at its end the program waits for its
// receipts, and stays for -wait to hear answers. The exit code is 1 if a line was
// not sent.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/ws"
)

func main() {
	var o options
	flag.StringVar(&o.join, "join", "", "the `URL` of a relay; if omitted, a local relay is started")
	flag.StringVar(&o.to, "to", "", "the `ADDRESS` to write to; without it, the first guest who joins")
	flag.StringVar(&o.name, "name", "", "the `NAME` to keep an identity under (default host, or guest with -join)")
	flag.DurationVar(&o.wait, "wait", 2*time.Second, "`TIME` to wait for answers after standard input ends")
	flag.Parse()
	// These signals must let run return, so that it restores the terminal.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	if err := run(ctx, o, &room{in: os.Stdin, out: os.Stdout}); err != nil {
		fmt.Fprintln(os.Stderr, "chat:", printable(err.Error()))
		os.Exit(1)
	}
}

type options struct {
	join, to, name string
	wait           time.Duration
}

func run(ctx context.Context, o options, r *room) error {
	r.guest = o.join != "" && o.to != ""
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	if isTerminal(r.in) && isTerminal(r.out) {
		e, err := newEditor(r.in.(*os.File), r.out.(*os.File), interrupt)
		if err != nil {
			return err
		}
		defer e.restore()
		r.in, r.out = e.lines, e
	}
	switch {
	case o.name != "":
	case o.join == "":
		o.name = "host"
	default:
		o.name = "guest"
	}
	id, err := loadIdentity("people", o.name)
	if err != nil {
		return err
	}
	r.self = id.Public()
	r.introduce("you are", r.self)
	if o.to != "" {
		r.peer, err = parseAddress(o.to)
		if err != nil {
			return errors.New("-to must be the address that the other side shows, which has 64 hexadecimal digits")
		}
		r.introduce("your messages go to", r.peer)
	}
	if o.join == "" {
		url, stop, err := startRelay(r, o.name)
		if err != nil {
			return err
		}
		defer stop()
		r.say("* to join from another terminal:\n\ngo run %s -join %s -to %v\n", ownPackage(), url, r.self)
		o.join = url
	}
	return r.chat(ctx, id, o.join, o.wait)
}

// normalize returns a command or an address in lower case, without the space around it.
func normalize(s string) string { return strings.ToLower(strings.TrimSpace(s)) }

// parseAddress also accepts the prefix 0x, and separators between the digits.
func parseAddress(s string) (crypto.PublicKey, error) {
	digits := strings.NewReplacer(" ", "", ":", "", "-", "").Replace(normalize(s))
	return crypto.ParsePublicKey(strings.TrimPrefix(digits, "0x"))
}

// ownPackage returns the argument with which "go run" finds this program, also if it is a copy in another module.
func ownPackage() string {
	info, ok := debug.ReadBuildInfo()
	switch {
	case !ok || info.Main.Path == "":
		return "."
	case info.Main.Sum != "": // the module was downloaded
		return info.Path + "@" + info.Main.Version
	case info.Main.Path == "github.com/sotto-relay/sotto":
		return "./examples/chat"
	}
	return info.Path
}

// loadIdentity loads the identity of a name among those of a kind, or makes one.
func loadIdentity(kind, name string) (*crypto.Identity, error) {
	if !crypto.SafeFileName(name) {
		return nil, fmt.Errorf("invalid -name %q: use a plain file name such as alice", name)
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	dir = filepath.Join(dir, "sotto", "chat", kind)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return crypto.LoadOrCreateIdentity(filepath.Join(dir, name))
}

// startRelay starts a relay that only this machine reaches. Its port and key stay
// the same if they can, so that who has joined before finds it again.
func startRelay(r *room, name string) (url string, stop func(), err error) {
	id, err := loadIdentity("relays", name)
	if err != nil {
		return "", nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:7710")
	if err != nil { // it is taken
		l, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		return "", nil, err
	}
	srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	web := &http.Server{
		Handler:           ws.Handler(srv.Speak(brep.Dialect{Identity: id}), nil),
		ReadHeaderTimeout: 5 * time.Second,
	}
	go func() { _ = web.Serve(l) }() // until stop
	return "ws://" + l.Addr().String(), func() {
		_ = web.Close()
		_ = srv.Close()
		if n := srv.Stats().Held; n > 0 {
			r.say("* undelivered messages lost because the relay has stopped: %d", n)
		}
	}, nil
}
