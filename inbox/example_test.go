package inbox_test

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"log"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// Messages are put into an inbox, read in order, and deleted once they have been handled.
func Example() {
	ctx := context.Background()
	var store inbox.Store = inbox.NewMemory(nil)
	defer store.Close()
	ann, bob := inbox.Address{Name: "ann"}, inbox.Address{Name: "bob"}

	for _, text := range []string{"one", "two"} {
		entry := &inbox.Entry{To: ann, From: bob, Data: []byte(text), Stored: time.Now()}
		stored := make(chan inbox.Result, 1)
		store.Put(ctx, entry, inbox.Quota{Messages: 100}, func(r inbox.Result) { stored <- r })
		result := <-stored
		check(result.Err)
	}

	for entry, err := range store.Entries(ctx, ann, 0) {
		check(err)
		fmt.Printf("%s: %s\n", entry.From.Name, entry.Data)
		_, err = store.Delete(ctx, ann, entry.Seq)
		check(err)
	}

	left, _, err := store.Count(ctx, ann)
	check(err)
	fmt.Println(left, "left")
	// Output:
	// bob: one
	// bob: two
	// 0 left
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A store that encrypts what it keeps. Addresses, ids and times stay readable, since the store needs them.
func ExampleWrap() {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		log.Fatal(err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		log.Fatal(err)
	}
	store := inbox.Wrap(inbox.NewMemory(nil), inbox.Hooks{
		Encode: func(to inbox.Address, data []byte) []byte {
			return aead.Seal(nil, nil, data, []byte(to.Name))
		},
		Decode: func(to inbox.Address, data []byte) ([]byte, error) {
			return aead.Open(nil, nil, data, []byte(to.Name))
		},
	})

	ctx, ann := context.Background(), inbox.Address{Name: "ann"}
	stored := make(chan inbox.Result, 1)
	store.Put(ctx, &inbox.Entry{To: ann, Data: []byte("hello")}, inbox.Quota{}, func(r inbox.Result) { stored <- r })
	if result := <-stored; result.Err != nil {
		log.Fatal(result.Err)
	}
	for entry, err := range store.Entries(ctx, ann, 0) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(entry.Data))
	}
	_, canDelete := inbox.As[inbox.Rewriter](store)
	fmt.Println(canDelete)
	// Output:
	// hello
	// true
}
