// Wasm is the client that TestJS runs under GOOS=js. Its argument is the relay's URL.
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	me, err := crypto.GenerateIdentity()
	check(err)
	_, err = dial.Connect(ctx, os.Args[1]+"/missing", me, nil)
	fmt.Println("a wrong path fails:", err != nil && ctx.Err() == nil)

	config, err := dial.Config(os.Args[1]+"/sotto/", me, nil)
	check(err)
	config.Credential = func(context.Context) (string, time.Time, error) { return "a&b", time.Time{}, nil }
	c, err := client.New(ctx, config)
	check(err)
	defer c.Close()
	for _, size := range []int{1, 1 << 20} { // the test cuts the connection in between
		text := string(bytes.Repeat([]byte("x"), size))
		_, err = c.Send(ctx, me.Public(), client.Text(text))
		check(err)
		for letter, err := range c.Messages(ctx) {
			check(err)
			fmt.Println(letter.Protection, len(letter.Text()), letter.Text() == text)
			break
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
