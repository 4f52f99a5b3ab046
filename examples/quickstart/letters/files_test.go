// The output has a path with a slash.

//go:build long && !windows

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

func Example_files() {
	ctx, alice, _, end := begin()
	defer end()
	photo := bytes.Repeat([]byte("sotto"), 100_000)
	check(os.WriteFile("photo.jpg", photo, 0o600))

	isAlice := func(k crypto.PublicKey) bool { return k == alice.Key() }
	carol := connect(ctx, "carol.key", func(c *client.Config) {
		c.Files = &client.FilePolicy{
			Accept: client.SaveTo("received", client.SaveLimits{Size: 100 << 20, From: isAlice}),
			Known:  isAlice, // strangers' offers cannot crowd her out
		}
	})
	defer carol.Close()
	// Letters that nobody takes would eventually hold up the files.
	go carol.Handle(ctx, func(context.Context, *client.Letter) error { return client.ErrDiscarded })

	check(alice.SendFilePath(ctx, carol.Key(), "photo.jpg"))
	for file, err := range carol.ReceivedFiles(ctx) {
		check(err)
		fmt.Println(file.Path) // received/photo.jpg
		break
	}

	saved, err := os.ReadFile("received/photo.jpg")
	check(err)
	fmt.Println(bytes.Equal(saved, photo))
	// Output:
	// received/photo.jpg
	// true
}
