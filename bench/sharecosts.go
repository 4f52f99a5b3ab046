package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

func (t *trial) smallFiles() source { return source{files: t.shareFiles, size: 1 << 10} }

// shareSmallFiles measures files from a folder to a synced folder.
func shareSmallFiles(t *trial) (sample, error) {
	return t.smallFiles().measureShare(t, float64(t.shareFiles))
}

// tarSmallFiles is the baseline of shareSmallFiles.
func tarSmallFiles(t *trial) (sample, error) {
	t.server = new(server)
	return t.smallFiles().measureCopy(t, float64(t.shareFiles), func(dir string) (func() time.Duration, error) {
		const script = `tar -cf - -C "$1" "$2" | tar -xf - -C "$3" && sync`
		sh := exec.CommandContext(t.ctx, "sh", "-c", script, "sh", filepath.Dir(dir), filepath.Base(dir), t.downloads())
		sh.Stderr = new(bytes.Buffer)
		return func() time.Duration {
			t.check(sh.Start())
			return t.waitFor(sh)
		}, os.Mkdir(t.downloads(), 0o700)
	})
}

// shareMemory measures the peak of resident memory, in MiB, of whichever side needs more for the large
// file, or for a part of it.
func shareMemory(divisor int) measurement {
	return func(t *trial) (sample, error) {
		dir, err := source{files: 1, size: t.shareSize / divisor}.create(t)
		if err != nil {
			return sample{}, err
		}
		x, err := startTransfer(t, dir)
		if err != nil {
			return sample{}, err
		}
		if err := x.get.Start(); err != nil {
			return sample{}, err
		}
		var peak float64
		pids := []int{x.share.Process.Pid, x.get.Process.Pid}
		t.senders.Go(func() {
			for ; t.running(); t.sleep(5 * time.Millisecond) {
				for _, pid := range pids {
					peak = max(peak, peakMemory(pid)) // the peak that wait reports would include this process
				}
			}
		})
		t.waitFor(x.get, x.share)
		t.stopping.Store(true)
		t.senders.Wait()
		return sample{value: peak}, nil
	}
}

// bytesWithKill measures the megabytes that are sent for the large file if the first attempt is killed at 70%.
func bytesWithKill(t *trial) (sample, error) {
	if err := startSotto(t, "ws", "", "--limits", "off"); err != nil {
		return sample{}, err
	}
	reached, killed := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() { close(reached); <-killed })
	resume := sync.OnceFunc(func() { close(killed) })
	defer resume()
	err := t.interpose(func(n int) {
		if t.progress.Add(int64(n)) >= int64(t.shareSize)*7/10 {
			pause() // or a small file could be complete before the kill
		}
	})
	if err != nil {
		return sample{}, err
	}
	_, err = t.largeFile().measureCopy(t, 1, func(dir string) (func() time.Duration, error) {
		first, err := offer(t, dir, thisHost{}, thisHost{})
		if err != nil {
			return nil, err
		}
		if err := first.get.Start(); err != nil {
			return nil, err
		}
		select {
		case <-reached:
		case <-t.ctx.Done():
		}
		for _, p := range []*exec.Cmd{first.get, first.share} {
			_, _ = p.Process.Kill(), p.Wait()
		}
		resume()
		second, err := offer(t, dir, thisHost{}, thisHost{})
		return func() time.Duration { return second.run() }, err
	})
	return sample{value: float64(t.progress.Load()) / 1e6}, err
}

// A counter is told the size of each write.
type counter func(n int)

func (c counter) Write(b []byte) (int, error) {
	c(len(b))
	return len(b), nil
}

// interpose replaces the server's address with that of a proxy, which counts the clients' bytes before it passes them on.
func (t *trial) interpose(count counter) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	context.AfterFunc(t.ctx, func() { _ = listener.Close() })
	target := t.server.address
	t.server.address = listener.Addr().String()
	pipe := func(to net.Conn, from io.Reader) {
		defer to.Close()
		_, _ = io.Copy(to, from)
	}
	t.senders.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			relay, err := net.Dial("tcp", target)
			if err != nil {
				t.fail(cmp.Or(err, client.Close()))
				return
			}
			t.senders.Go(func() { pipe(relay, io.TeeReader(client, count)) })
			t.senders.Go(func() { pipe(client, relay) })
		}
	})
	return nil
}
