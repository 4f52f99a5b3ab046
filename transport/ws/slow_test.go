package ws

import (
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// readFrom returns the result of reading from a peer that sends head, and then next once a second.
func readFrom(o ConnOptions, p *stream.Pools, head, next []byte) error {
	client, nc := net.Pipe()
	o = o.withDefaults()
	server := newConn(nc, false, &o, p, nil)
	defer time.Sleep(3 * time.Second)
	defer server.Close(transport.CloseNormal, "")
	go io.Copy(io.Discard, client)
	go func() {
		for _, err := client.Write(head); err == nil; _, err = client.Write(next) {
			time.Sleep(time.Second)
		}
	}()
	_, _, err := server.Read()
	return err
}

func TestMinimumRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(stream.Pools)
		head := append(appendHead(nil, opBinary, 1<<20, true, [4]byte{}), make([]byte, 512<<10)...)
		assert.NoError(t, readFrom(ConnOptions{}, p, head, make([]byte, 1100)))

		slow, start := &transport.CloseError{Code: transport.CloseTryLater, Reason: "message takes too long"}, time.Now()
		assert.Equal(t, slow, readFrom(ConnOptions{}, p, head, make([]byte, 100)))
		assert.Less(t, time.Since(start), 75*time.Second, "a fast start saves up a minute at most")

		pongs := strings.Repeat(masked(0x8a, strings.Repeat("x", 100)), 30)
		assert.Equal(t, slow, readFrom(ConnOptions{}, p, []byte(masked(2, "a")), []byte(pongs)))
	})
}

func TestSlowMessagesShareMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(stream.Pools)
		read := func(size, rate int) error {
			return readFrom(ConnOptions{SlowBytes: 1 << 20}, p, appendHead(nil, opBinary, size, true, [4]byte{}), make([]byte, rate))
		}
		first := make(chan error)
		go func() { first <- read(1<<20, 8<<10) }()
		time.Sleep(time.Second / 2)
		second := read(1<<20, 8<<10)
		assert.ElementsMatch(t, []error{nil, &transport.CloseError{Code: transport.CloseTryLater, Reason: stream.ErrSlowMemory.Error()}}, []error{<-first, second})
		assert.NoError(t, read(1<<20, 8<<10), "the memory was returned")
		assert.NoError(t, read(2<<20, 1<<20), "fast messages are exempt")
	})
}

func TestPauseBetweenReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := piped()
		go io.Copy(io.Discard, client)
		say := masked(0x82, "one") + masked(0x82, strings.Repeat("x", 10_000))
		go io.WriteString(client, say)
		for range 2 {
			_, _, err := server.Read()
			assert.NoError(t, err)
			time.Sleep(time.Hour)
		}
		read, written := server.Progress()
		assert.EqualValues(t, len(say), read)
		assert.Positive(t, written)
		server.Close(transport.CloseNormal, "")
	})
}

// A large read takes in more of a message than is exempt from the budget, before it can be charged.
func TestLargeReadsAreCharged(t *testing.T) {
	const sent = 2 * budget.Exempt
	synctest.Test(t, func(t *testing.T) {
		client, nc := net.Pipe()
		o := ConnOptions{}.withDefaults()
		server := newConn(nc, false, &o, new(stream.Pools), nil)
		memory := budget.New(1<<20, func() {})
		server.SetBudget(memory.Reader(netip.Prefix{}))
		server.in.B = make([]byte, 2*sent) // as large as a socket's
		go io.Copy(io.Discard, client)
		go server.Read()
		client.Write(append(appendHead(nil, opBinary, 1<<20, true, [4]byte{}), make([]byte, sent)...))
		synctest.Wait()
		assert.Greater(t, memory.Used(), int64(budget.Exempt/2))
		server.Close(transport.CloseNormal, "")
		time.Sleep(3 * time.Second)
		assert.Zero(t, memory.Used())
	})
}
