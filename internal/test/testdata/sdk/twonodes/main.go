// Twonodes is a cluster in memory, for readers.test.ts. It prints the addresses of its two nodes on one line, and runs
// until its standard input ends.
package main

import (
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http/httptest"
	"os"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		log.Fatal(err)
	}
	db := clustertest.New()
	var addresses []any
	for range 2 {
		n, err := node.New(node.Config{Identity: id, Logger: slog.New(slog.DiscardHandler), Cluster: db.Node()})
		if err != nil {
			log.Fatal(err)
		}
		addresses = append(addresses, httptest.NewServer(n.Handler()).Listener.Addr())
	}
	fmt.Println(addresses...)
	_, _ = io.Copy(io.Discard, os.Stdin)
}
