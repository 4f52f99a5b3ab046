// Logfill writes the feeds of benchhistory.ts. Its arguments are the URL of a relay, a group's owner and id, and
// numbers of entries, each of which is also the name of its feed. It prints its writers' keys on one line, and
// begins at the end of its input, when they have been invited.
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strconv"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	writers  = 4
	itemSize = 100
)

func main() {
	slog.SetLogLoggerLevel(slog.LevelError)
	ctx := context.Background()
	owner, id := must(crypto.ParsePublicKey(os.Args[2])), crypto.GroupID(must(hex.DecodeString(os.Args[3])))
	var groups []*client.Group
	for range writers {
		identity := must(crypto.GenerateIdentity())
		c := must(dial.Connect(ctx, os.Args[1], identity, nil))
		defer c.Close()
		groups = append(groups, c.Group(owner, id))
		fmt.Print(identity.Public(), " ")
	}
	fmt.Println()
	must(io.Copy(io.Discard, os.Stdin))

	for _, name := range os.Args[4:] {
		n := must(strconv.Atoi(name))
		var wg sync.WaitGroup
		for w, group := range groups {
			wg.Go(func() {
				feed := must(history.Open(ctx, group, name, nil))
				var posted []*history.Pending
				for i := w; i < n; i += writers {
					posted = append(posted, must(feed.Post(ctx, make([]byte, itemSize))))
				}
				for _, p := range posted {
					must(0, p.Wait(ctx))
				}
			})
		}
		wg.Wait()
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
