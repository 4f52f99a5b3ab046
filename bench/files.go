package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/relay/client/files"
)

const (
	chatPause     = 5 * time.Millisecond
	slowLinkBytes = 250_000 // a second: 2 Mbit/s
)

// A linkTrip is what sotto share --link and sotto get have cost for one file.
type linkTrip struct {
	upload, download           sample  // in MB/s
	written                    float64 // by the relay to its disk, for each byte of the file
	relayMemory, programMemory float64 // peaks, in MiB
}

// withLink returns a measurement that shares the large file, or a part of it, by a link.
func withLink(divisor int, pick func(linkTrip) sample) measurement {
	return withLinkAt(func(*trial) []string { return []string{"--limits", "off"} }, divisor, pick)
}

// withBucket is like withLink, at default limits and with the files in a bucket that answers after a delay.
func withBucket(delay time.Duration, divisor int, pick func(linkTrip) sample) measurement {
	return withLinkAt(func(t *trial) []string { return []string{"--files", startBucket(t, delay)} }, divisor, pick)
}

func withLinkAt(relayFlags func(*trial) []string, divisor int, pick func(linkTrip) sample) measurement {
	return func(t *trial) (sample, error) {
		var trip linkTrip
		file := source{files: 1, size: t.shareSize / divisor}
		megabytes := float64(file.size) / 1e6
		watch := func(cmd *exec.Cmd) time.Duration {
			cmd.Stderr = new(bytes.Buffer)
			if err := cmd.Start(); err != nil {
				t.fail(err)
				return 0
			}
			ctx, stop := context.WithCancel(t.ctx)
			peak := make(chan float64)
			go func() {
				var most float64
				for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
					most = max(most, peakMemory(cmd.Process.Pid))
				}
				peak <- most
			}()
			cpu := t.waitFor(cmd)
			stop()
			trip.programMemory = max(trip.programMemory, <-peak)
			return cpu
		}
		var err error
		trip.download, err = file.measureCopy(t, megabytes, func(dir string) (func() time.Duration, error) {
			if err := startSotto(t, "ws", "", append(relayFlags(t), "--data", "data")...); err != nil {
				return nil, err
			}
			var link strings.Builder
			share := t.command("sotto", "share", "--link", filepath.Join(dir, "0"), "--relay", t.server.url())
			share.Stdout = &link
			_ = exec.CommandContext(t.ctx, "sync").Run()
			trip.upload = t.observe(func() float64 { watch(share); return megabytes })
			get := t.command("sotto", "get", strings.TrimSpace(link.String()), "--yes", "--dir", filepath.Join(t.downloads(), filepath.Base(dir)))
			return func() time.Duration { return watch(get) }, nil
		})
		if err != nil {
			return sample{}, err
		}
		stats, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", t.server.pid))
		written, _ := strconv.ParseFloat(field(stats, "write_bytes", ":"), 64)
		trip.written, trip.relayMemory = written/float64(file.size), peakMemory(t.server.pid)
		return pick(trip), nil
	}
}

func uploadRate(l linkTrip) sample    { return l.upload }
func downloadRate(l linkTrip) sample  { return l.download }
func bytesWritten(l linkTrip) sample  { return sample{value: l.written} }
func relayMemory(l linkTrip) sample   { return sample{value: l.relayMemory} }
func programMemory(l linkTrip) sample { return sample{value: l.programMemory} }

// chatDelays sends messages until done returns true, and returns in order how many milliseconds each took from
// Append to another member.
func chatDelays(g *sottoGroup, writer member, pause time.Duration, done func(sent int) bool) (delays []float64, err error) {
	arrived := make(chan struct{}, 1)
	if err := g.followLog(g.member, func([]byte) { arrived <- struct{}{} }); err != nil {
		return nil, err
	}
	for ; !done(len(delays)); g.t.sleep(pause) {
		start := time.Now()
		if err := writer.log.Append(g.t.ctx, make([]byte, messageSize)); err != nil {
			return nil, err
		}
		select {
		case <-arrived:
		case <-g.t.ctx.Done():
		}
		delays = append(delays, time.Since(start).Seconds()*1000)
	}
	slices.Sort(delays)
	return delays, nil
}

// chatBesideUploads measures the 99th percentile of a chat's delay while other programs upload without end.
func chatBesideUploads(uploads int) measurement {
	return func(t *trial) (sample, error) {
		g, err := startGroupWith(t, 2, []string{"--data", "data", "--limit", "file-bytes=1000GB"})
		if err != nil {
			return sample{}, err
		}
		writer, err := g.join(1, false)
		if err != nil {
			return sample{}, err
		}
		for range uploads {
			if err := startUploader(t); err != nil {
				return sample{}, err
			}
		}
		t.sleep(t.settle)
		delays, err := chatDelays(g, writer, chatPause, func(sent int) bool { return sent == t.chatMessages })
		if err != nil {
			return sample{}, err
		}
		return sample{value: delays[len(delays)*99/100]}, nil
	}
}

// startUploader uploads zeros until the trial ends. The program stands for another machine, so it has the lowest priority.
func startUploader(t *trial) error {
	share := t.command("sotto", "share", "--link", "-", "--relay", t.server.url())
	nice, err := exec.LookPath("nice")
	zeros, openErr := os.Open("/dev/zero")
	if err := cmp.Or(err, openErr); err != nil {
		return err
	}
	defer zeros.Close()
	share.Path, share.Args = nice, append([]string{"nice", "-n", "19"}, share.Args...)
	share.Stdin, share.Stderr = zeros, new(bytes.Buffer)
	if err := share.Start(); err != nil {
		return err
	}
	t.senders.Go(func() { t.fail(fmt.Errorf("an upload has ended early: %v\n%s", share.Wait(), share.Stderr)) })
	return nil
}

// chatBehindUpload measures the longest delay of a chat's messages while their sender uploads over a slow link.
func chatBehindUpload(t *trial) (sample, error) {
	g, err := startGroup(t, 2)
	if err == nil {
		err = t.interpose(func(n int) { t.sleep(time.Duration(n) * time.Second / slowLinkBytes) })
	}
	if err != nil {
		return sample{}, err
	}
	writer, err := g.join(1, false)
	if err != nil {
		return sample{}, err
	}
	uploaded := make(chan error, 1)
	go func() {
		_, err := files.Put(t.ctx, writer.client, bytes.NewReader(make([]byte, t.fileSize/16)), nil)
		uploaded <- err
	}()
	delays, err := chatDelays(g, writer, 20*chatPause, func(sent int) bool { return sent > 0 && len(uploaded) > 0 })
	if err = errors.Join(err, <-uploaded); err != nil {
		return sample{}, err
	}
	return sample{value: delays[len(delays)-1]}, nil
}
