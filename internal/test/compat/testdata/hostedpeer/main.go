// Command hostedpeer is a client in one hosted group, which groups_test.go builds against the current code and
// the latest release. Its arguments are the relay's address and the number of its identity. It
// answers each line of input with one line, which begins with "error:" if the command has failed.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/transport/tcp"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func identity(number string) *crypto.Identity {
	return must(crypto.IdentityFromSeed(bytes.Repeat([]byte{byte(must(strconv.Atoi(number)))}, 32)))
}

func keys(numbers []string) (all []crypto.PublicKey) {
	for _, n := range numbers {
		all = append(all, identity(n).Public())
	}
	return all
}

type peer struct {
	client *client.Client
	group  *client.Group
	sub    *client.Subscription
}

func main() {
	p := &peer{client: must(client.New(context.Background(), &client.Config{
		Identity: identity(os.Args[2]), Dial: tcp.Dialer(os.Args[1], brepconn.Framing{}, nil), Store: inbox.NewMemoryState(nil),
		AcceptGroup: func(context.Context, client.Invitation) bool { return true },
		BackoffMin:  20 * time.Millisecond, BackoffMax: 200 * time.Millisecond,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}))}
	defer p.client.Close()
	fmt.Println("ok")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		words := strings.Fields(in.Text())
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		answer, err := p.do(ctx, words[0], words[1:])
		cancel()
		if err != nil {
			answer = fmt.Sprintf("error: %q", err)
		}
		fmt.Println(answer)
	}
}

func (p *peer) do(ctx context.Context, command string, args []string) (answer string, err error) {
	switch command {
	case "create":
		p.group = must(p.client.NewGroup(ctx))
		id := p.group.ID()
		answer = hex.EncodeToString(id[:])
	case "open":
		p.group = p.client.Group(identity(args[0]).Public(), crypto.GroupID(must(hex.DecodeString(args[1]))))
	case "add":
		err = p.group.Add(ctx, keys(args)...)
	case "remove":
		err = p.group.Remove(ctx, keys(args)...)
	case "admins":
		err = p.group.SetAdmins(ctx, keys(args)...)
	case "epoch":
		epoch, _ := p.group.Epoch()
		answer, err = fmt.Sprint(epoch), p.group.Err()
	case "removed":
		answer = fmt.Sprint(errors.Is(p.group.Err(), client.ErrRemoved))
	case "members":
		var members []string
		for _, k := range p.group.Members() {
			members = append(members, k.String())
		}
		slices.Sort(members)
		answer = strings.Join(members, " ")
	case "subscribe":
		if p.sub != nil {
			p.sub.Close()
		}
		p.sub, err = p.group.Topics(client.NamesBlinded).Subscribe(ctx, "talk")
	case "publish":
		_, err = p.group.Topics(client.NamesBlinded).Publish(ctx, "talk", []byte(args[0]))
	case "next":
		return p.next(ctx)
	case "append":
		var log *history.Log
		if log, err = history.Open(ctx, p.group, "notes", nil); err == nil {
			err = log.Append(ctx, []byte(args[0]))
		}
	case "read":
		return p.read(ctx)
	default:
		panic("unknown command " + command)
	}
	return answer, err
}

// next returns the next publication.
func (p *peer) next(ctx context.Context) (string, error) {
	for m, err := range p.sub.Messages(ctx) {
		if err != nil {
			return "", err
		} else if !m.Gap {
			return string(m.Data), nil
		}
	}
	panic("Messages ended without an error")
}

// read returns all items of the log.
func (p *peer) read(ctx context.Context) (string, error) {
	log, err := history.Open(ctx, p.group, "notes", nil)
	if err != nil {
		return "", err
	}
	var items [][]byte
	for e, err := range log.Read(ctx, history.Cursor{}) {
		if err != nil {
			return "", err
		}
		if items = append(items, e.Items...); e.CaughtUp {
			break
		}
	}
	return string(bytes.Join(items, []byte(" "))), nil
}
