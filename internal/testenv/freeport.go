package testenv

import (
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
)

var (
	firstPort  = rand.Uint32N(20_000)
	portsTried atomic.Uint32
)

// FreeAddress returns an address of this machine, "127.0.0.1:port", at which nobody listens
// over TCP, and which no earlier call has returned. Its port is below those that systems give away
// by themselves, which begin at 32768.
func FreeAddress(t testing.TB) string {
	t.Helper()
	for range 100 {
		port := 10_000 + (firstPort+portsTried.Add(1))%20_000
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port)))
		// A trial listener would do harm: a process that is being started inherits it for a moment.
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return address
		}
		_ = conn.Close()
	}
	t.Fatal("there is no free port")
	return ""
}
