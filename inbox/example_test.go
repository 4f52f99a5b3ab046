package inbox_test

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/inbox"
)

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
