package frame_test

import (
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/frame"
)

// Frames are cut out of a byte stream, and decoded.
func Example() {
	var stream []byte
	for _, text := range []string{"one", "two"} {
		f := frame.Brep{Type: frame.TypeData, Payload: []byte(text)}
		stream = f.Append(stream)
	}

	for len(stream) > 0 {
		skip, n, err := frame.NextBrep(stream, 1<<20)
		check(err)
		f, err := frame.DecodeBrep(stream[skip : skip+n])
		check(err)
		fmt.Printf("%s\n", f.Payload)
		stream = stream[skip+n:]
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
