// Command peer is a client in one group, which groups_test.go builds against each release. Its arguments
// are the relay's address and the number of its identity. It answers each line of input with one line.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/tcp"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func identity(number string) *crypto.Identity {
	return must(crypto.IdentityFromSeed(bytes.Repeat([]byte{byte(must(strconv.Atoi(number)))}, 32)))
}

func main() {
	ctx := context.Background()
	c := must(client.New(ctx, &client.Config{
		Identity: identity(os.Args[2]), Dial: tcp.Dialer(os.Args[1], brep.Framing{}, nil),
		Groups: func(crypto.PublicKey, crypto.GroupID) bool { return true },
		Trace:  &client.Trace{Dropped: func(_ crypto.PublicKey, why error) { fmt.Fprintln(os.Stderr, "dropped:", why) }},
	}))
	defer c.Close()
	fmt.Println("ok")
	var group *client.Group
	var sub *client.Subscription
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		answer := "ok"
		switch words := strings.Fields(in.Text()); words[0] {
		case "create":
			group = must(c.NewGroup(ctx))
			id := group.ID()
			answer = hex.EncodeToString(id[:])
		case "open":
			group = c.Group(identity(words[1]).Public(), crypto.GroupID(must(hex.DecodeString(words[2]))))
		case "add":
			check(group.Add(ctx, identity(words[1]).Public()))
		case "remove":
			check(group.Remove(ctx, identity(words[1]).Public()))
		case "epoch":
			epoch, _ := group.Epoch()
			answer = fmt.Sprint(epoch)
		case "settled":
			g, hasRosters := any(group).(interface{ Err() error })
			answer = fmt.Sprint(!hasRosters || len(group.Members()) > 0 && g.Err() == nil)
		case "subscribe":
			if sub != nil {
				sub.Close()
			}
			sub = must(c.Subscribe(ctx, words[1], group.Reading(client.NamesBlinded)))
		case "publish":
			must(c.Publish(ctx, words[1], []byte(words[2]), group.Writing(client.NamesBlinded)))
		case "next":
			for p, err := range sub.Messages(ctx) {
				if answer = string(must(p, err).Data); !p.Gap {
					break
				}
			}
		case "stats":
			answer = fmt.Sprintf("%d letters, %d dropped", c.Stats().Letters, c.Stats().Dropped)
		}
		fmt.Println(answer)
	}
}
