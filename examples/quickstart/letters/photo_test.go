//go:build long

package main

import (
	"fmt"
	"io"
	"os"

	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func Example_photo() {
	ctx, alice, _, end := begin()
	defer end()
	check(os.WriteFile("photo.jpg", make([]byte, 300_000), 0o600))

	team, err := alice.NewGroup(ctx)
	check(err)
	album, err := history.Open(ctx, team, "album", nil)
	check(err)
	photo, err := os.Open("photo.jpg")
	check(err)
	defer photo.Close()
	ref, err := files.Put(ctx, alice, photo, &files.Options{Name: "photo.jpg", Type: "image/jpeg"})
	check(err)
	check(album.Append(ctx, []byte("our view"), []byte(ref.String())))

	latest, err := album.Latest(ctx, 1) // at any member
	check(err)
	posted, err := files.ParseRef(string(latest.Entries[0].Items[1]))
	check(err)
	file, err := files.Open(ctx, alice, posted)
	check(err)
	defer file.Close()
	n, err := io.Copy(io.Discard, file)
	check(err) // until this succeeds, the file may be incomplete
	fmt.Println(file.Name, file.Type, n)
	// Output: photo.jpg image/jpeg 300000
}
