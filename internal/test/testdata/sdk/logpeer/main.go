// Logpeer is the Go side of history.test.ts. Its arguments are the URL of a relay, an identity file, a
// group's owner and id, a cursor, and an entry's ID. It reads the document "notes" from there and prints each entry.
// Then it makes a snapshot, appends "from go", and prints its cursor. It also prints the last page of the feed
// "notes" with its cursor, and deletes the entry.
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func main() {
	slog.SetLogLoggerLevel(slog.LevelError)
	ctx := context.Background()
	c := must(dial.Connect(ctx, os.Args[1], must(crypto.LoadIdentity(os.Args[2])), nil))
	defer c.Close()
	group := c.Group(must(crypto.ParsePublicKey(os.Args[3])), crypto.GroupID(must(hex.DecodeString(os.Args[4]))))
	notes := must(history.Open(ctx, group, "notes", &history.Options{Document: true}))
	var cursor history.Cursor
	must(0, cursor.UnmarshalText([]byte(os.Args[5])))
	for e, err := range notes.Read(ctx, cursor) {
		must(0, err)
		fmt.Printf("%s gap=%t snapshot=%t\n", e.Items, e.Gap, e.Snapshot)
		if cursor = e.Cursor(); e.CaughtUp {
			break
		}
	}
	must(0, notes.Snapshot(ctx, cursor, []byte("state of go")))
	must(0, notes.Append(ctx, []byte("from"), []byte("go")))
	fmt.Println(string(must(cursor.MarshalText())))

	feed := must(history.Open(ctx, group, "notes", nil))
	page := must(feed.Latest(ctx, 11))
	for _, e := range page.Entries {
		fmt.Printf("%s %s gap=%t\n", e.ID, e.Items, e.Gap)
	}
	fmt.Println(string(must(page.Cursor().MarshalText())))
	must(0, feed.Delete(ctx, os.Args[6]))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
