package main

import (
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// slowRoundTrip is long enough that a program sends all that it can before the next answer arrives.
const slowRoundTrip = 100 * time.Millisecond

// A slowLink is a TCP proxy that delays the server's data, and counts round trips: what the client sends after it has got
// an answer of round n belongs to round n+1. Requests that are on their way together therefore count once.
type slowLink struct {
	answered atomic.Int64 // the latest round of which the client has got an answer
}

// startSlowLink returns a link to the trial's server, and its address.
func startSlowLink(t *trial) (*slowLink, string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, "", err
	}
	link := new(slowLink)
	var running sync.WaitGroup
	t.cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { t.check(link.serve(client, t.server.address)) })
		}
	})
	return link, listener.Addr().String(), nil
}

func (l *slowLink) serve(client net.Conn, address string) error {
	var copying sync.WaitGroup
	defer copying.Wait()
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	l.answered.Add(1) // the handshake of TCP

	var asked atomic.Int64
	var hasLeft atomic.Bool
	copying.Go(func() {
		defer server.Close()
		eachRead(client, func(data []byte) {
			asked.Store(l.answered.Load() + 1)
			_, _ = server.Write(data) // a failure also ends the reads
		})
		hasLeft.Store(true)
	})

	type answer struct {
		data  []byte
		round int64
		due   time.Time
	}
	answers := make(chan answer, 1024)
	copying.Go(func() {
		defer close(answers)
		eachRead(server, func(data []byte) {
			answers <- answer{data: data, round: asked.Load(), due: time.Now().Add(slowRoundTrip)}
		})
	})
	for a := range answers {
		time.Sleep(time.Until(a.due))
		if !hasLeft.Load() {
			l.answered.Store(a.round)
			_, _ = client.Write(a.data)
		}
	}
	return nil
}

// eachRead passes on what it reads until the connection ends. use may keep the data.
func eachRead(conn net.Conn, use func([]byte)) {
	for {
		data := make([]byte, 32<<10)
		n, err := conn.Read(data)
		if err != nil {
			return
		}
		use(data[:n])
	}
}

// postRoundTrips counts the round trips for which a sotto post waits, after one post that is not counted.
func postRoundTrips(hasState bool) measurement {
	return func(t *trial) (sample, error) {
		err := startSotto(t, "ws", "", "--data", "data", "--limits", "off")
		if err != nil {
			return sample{}, err
		}
		link, address, err := startSlowLink(t)
		if err != nil {
			return sample{}, err
		}
		t.env = append(t.env, "SOTTO_RELAY=ws://"+address)
		t.check(t.run("sotto", "group", "create", "team"))
		if !hasState {
			key, err := t.command("sotto", "device", "recovery-key").Output()
			t.check(err)
			t.env = append(t.env, "SOTTO_IDENTITY_KEY="+strings.TrimSpace(string(key)))
		}
		t.check(t.run("sotto", "post", "team", "-m", "first"))
		before := link.answered.Load()
		err = t.run("sotto", "post", "team", "-m", "hi")
		return sample{value: float64(link.answered.Load() - before)}, err
	}
}
