package pipe_test

import (
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func ExampleNew() {
	a, b := pipe.New()
	defer a.Close(transport.CloseNormal, "")
	defer b.Close(transport.CloseNormal, "")

	for unsent := [][]byte{[]byte("one"), []byte("two")}; len(unsent) > 0; {
		n, err := a.Write(transport.Binary, unsent)
		check(err)
		unsent = unsent[n:]
	}
	for range 2 {
		_, message, err := b.Read()
		check(err)
		fmt.Printf("%s\n", message)
	}
	// Output:
	// one
	// two
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
