//go:build (long || medium) && unix

package cluster

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/s3test"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestMain(m *testing.M) {
	if description, ok := os.LookupEnv(workerEnv); ok {
		log.Fatal(workerMain(description))
	}
	// With these credentials, no S3 client here or in a relay looks for others.
	servetest.Env = s3test.Env()
	for _, variable := range s3test.Env() {
		name, value, _ := strings.Cut(variable, "=")
		_ = os.Setenv(name, value)
	}
	servetest.Main(m)
}

// balanced returns a dialer that connects to the first node at first, and then to the next one.
func balanced(first int, nodes []*servetest.Process) transport.Dialer {
	next := first
	return func(ctx context.Context) (transport.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // a frozen node does not answer
		defer cancel()
		url := nodes[next].URL()
		next = (next + 1) % len(nodes)
		return ws.Dialer(url, nil)(ctx)
	}
}
