package demo_test

import (
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/node"
)

// A service serves the messenger and the download page beside its relay, so that invitations and file links open in a browser.
func Example() {
	n, err := node.New(node.Config{
		Identity: newIdentity(),
		InMemory: true,
		Brep:     brep.Dialect{FileLinks: true}, // tells clients of the download page
		Logger:   slog.New(slog.DiscardHandler),
	})
	check(err)
	defer n.Close()

	mux := http.NewServeMux()
	mux.Handle("/sotto/", demo.FileHandler(n.Handler()))
	mux.Handle("/sotto/demo/", demo.Handler())

	for _, path := range []string{"/sotto/demo/", "/sotto/file/"} {
		response := httptest.NewRecorder()
		mux.ServeHTTP(response, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, response.Code)
	}
	// Output:
	// /sotto/demo/ 200
	// /sotto/file/ 200
}

func newIdentity() *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	check(err)
	return id
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
