package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/netns"
)

// A lan is three hosts in network namespaces, because a direct path never uses loopback addresses.
type lan struct {
	relay, sender, receiver *netns.Host
}

// startLAN also starts the relay.
func startLAN(t *trial, relayFlags ...string) (*lan, error) {
	network, err := netns.New()
	if err != nil {
		return nil, err
	}
	t.cleanup(network.Close)
	l := new(lan)
	for _, host := range []**netns.Host{&l.relay, &l.sender, &l.receiver} {
		if *host, err = network.Host(); err != nil {
			return nil, err
		}
	}
	s := &server{host: l.relay, scheme: "ws", address: l.relay.Addr.String() + ":8080", profiler: "127.0.0.1:9090"}
	return l, s.startSotto(t, "", append([]string{"--stun", ":3478"}, relayFlags...))
}

func directFlag(direct bool) string { return fmt.Sprint("--direct=", direct) }

// shareOnLAN times sotto share and sotto get, and also returns the fraction of the bytes that the relay has received.
func shareOnLAN(t *trial, file source, direct bool, relayFlags ...string) (s sample, relayed float64, err error) {
	l, err := startLAN(t, relayFlags...)
	if err != nil {
		return s, 0, err
	}
	s, err = file.measureCopy(t, float64(file.size)/1e6, func(dir string) (func() time.Duration, error) {
		x, err := offer(t, dir, l.sender, l.receiver, directFlag(direct))
		return func() time.Duration { return x.run() }, err
	})
	received, countErr := l.relay.Received()
	return s, float64(received) / float64(file.size), cmp.Or(err, countErr)
}

// shareRate measures megabytes from a file to a synced file, for the large file or a part of it.
func shareRate(direct bool, divisor int, relayFlags ...string) measurement {
	return func(t *trial) (sample, error) {
		s, relayed, err := shareOnLAN(t, source{files: 1, size: t.shareSize / divisor}, direct, relayFlags...)
		if err == nil && direct && relayed > 0.5 {
			log.Printf("in one trial with --direct, the relay has carried %.0f%% of the file", 100*relayed)
		}
		return s, err
	}
}

// relayedPercent measures how much of the large file crosses a relay that does not slow it.
func relayedPercent(t *trial) (sample, error) {
	_, relayed, err := shareOnLAN(t, t.largeFile(), true, "--limits", "off")
	return sample{value: 100 * relayed}, err
}

// An echoService is an echo server behind sotto expose.
type echoService struct {
	*lan
	t      *trial
	direct bool
}

func exposeEcho(t *trial, direct bool) (*echoService, error) {
	l, err := startLAN(t)
	if err != nil {
		return nil, err
	}
	var listener net.Listener
	if err := l.receiver.Do(func() (err error) { listener, err = net.Listen("tcp", "127.0.0.1:0"); return err }); err != nil {
		return nil, err
	}
	context.AfterFunc(t.ctx, func() { _ = listener.Close() })
	t.senders.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			t.senders.Go(func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			})
		}
	})
	if err := errors.Join(t.users[0].Save(filepath.Join(t.dir, "expose")), t.users[1].Save(filepath.Join(t.dir, "connect"))); err != nil {
		return nil, err
	}
	e := &echoService{l, t, direct}
	expose, err := e.start(l.receiver, "expose", "echo", listener.Addr().String(), "--allow", t.users[1].String())
	if err != nil {
		return nil, err
	}
	t.cleanup(func() { _ = expose.cmd.Wait() })
	_, err = bufio.NewReader(expose.out).ReadString('\n') // it is listening
	return e, expose.explain(err)
}

// A tunnelEnd is a running sotto expose or sotto connect.
type tunnelEnd struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out io.Reader
}

// start runs a command with the identity that is named after it.
func (e *echoService) start(host *netns.Host, args ...string) (*tunnelEnd, error) {
	cmd := e.t.command("sotto", append(args, "--identity", args[0], "--relay", e.t.server.url(), directFlag(e.direct))...)
	cmd.Stderr = new(bytes.Buffer)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	return &tunnelEnd{cmd, in, out}, cmp.Or(inErr, outErr, host.Start(cmd))
}

// explain waits for the process if its pipes have failed with err, and adds what it has printed.
func (p *tunnelEnd) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("sotto %s: %w; %v\n%s", p.cmd.Args[1], err, p.cmd.Wait(), p.cmd.Stderr)
}

// echo sends m, which must fit a pipe's buffer, and waits for it to come back.
func (p *tunnelEnd) echo(m []byte) error {
	got := make([]byte, len(m))
	_, err := p.in.Write(m)
	if err == nil {
		_, err = io.ReadFull(p.out, got)
	}
	if err == nil && !bytes.Equal(got, m) {
		return errors.New("the echo differs from what was sent")
	}
	return p.explain(err)
}

func (e *echoService) connect() (*tunnelEnd, error) {
	return e.start(e.sender, "connect", e.t.users[0].String(), "echo")
}

func millisecondsSince(start time.Time) float64 { return time.Since(start).Seconds() * 1000 }

// firstByte measures the median time from the start of sotto connect to the echo of one byte.
func firstByte(direct bool) measurement {
	return func(t *trial) (sample, error) {
		e, err := exposeEcho(t, direct)
		if err != nil {
			return sample{}, err
		}
		var times []float64
		for began := time.Now(); len(times) == 0 || time.Since(began) < t.duration; {
			start := time.Now()
			connect, err := e.connect()
			if err == nil {
				err = connect.echo([]byte{1})
			}
			if err != nil {
				return sample{}, err
			}
			times = append(times, millisecondsSince(start))
			_ = connect.in.Close()
			t.waitFor(connect.cmd)
		}
		slices.Sort(times)
		return sample{value: median(times)}, nil
	}
}

// pauseAfterCut measures the first round trip through a tunnel after its direct path has begun to drop all packets.
func pauseAfterCut(t *trial) (sample, error) {
	e, err := exposeEcho(t, true)
	if err != nil {
		return sample{}, err
	}
	connect, err := e.connect()
	if err != nil {
		return sample{}, err
	}
	t.cleanup(func() { _ = connect.cmd.Wait() })
	block := newMessage(16<<10, 0)
	for began, relayed := time.Now(), int64(len(block)); relayed >= int64(len(block)); {
		before, beforeErr := e.relay.Received()
		echoErr := connect.echo(block)
		after, afterErr := e.relay.Received()
		if err := cmp.Or(beforeErr, echoErr, afterErr); err != nil {
			return sample{}, err
		}
		if relayed = after - before; time.Since(began) > 20*time.Second {
			return sample{}, errors.New("the tunnel has not moved to a direct path")
		}
	}
	if err := netns.Cut(e.sender, e.receiver); err != nil {
		return sample{}, err
	}
	start := time.Now()
	err = connect.echo(block)
	return sample{value: millisecondsSince(start)}, err
}
