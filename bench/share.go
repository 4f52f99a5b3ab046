package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// A source is a folder of files with random content.
type source struct {
	files, size int
	text        bool // the files are access logs instead
}

func (t *trial) largeFile() source { return source{files: 1, size: t.shareSize} }

// create returns the path of the folder, which all trials of a run share.
func (s source) create(t *trial) (string, error) {
	dir := filepath.Join(t.programs, fmt.Sprintf("%d-of-%d-%t", s.files, s.size, s.text))
	if err := os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return dir, nil
	}
	block := make(message, min(s.size, blockSize))
	fill := block.randomize
	if s.text {
		fill = block.fillWithLog
	}
	for i := range s.files {
		f, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
		for at := 0; at < s.size && err == nil; at += len(block) {
			fill(int64(i*s.size + at))
			_, err = f.Write(block[:min(len(block), s.size-at)])
		}
		if err := cmp.Or(err, f.Close()); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// measureCopy times a copy of the source into the trial's downloads, and checks it. start prepares it, and
// returns the function that is timed, which returns the CPU time of its child processes.
func (s source) measureCopy(t *trial, units float64, start func(dir string) (func() time.Duration, error)) (sample, error) {
	dir, err := s.create(t)
	if err != nil {
		return sample{}, err
	}
	run, err := start(dir)
	if err != nil {
		return sample{}, err
	}
	_ = exec.CommandContext(t.ctx, "sync").Run() // so that earlier writes are in no figure, where that is possible
	var children time.Duration
	result := t.observe(func() float64 {
		children = run()
		return units
	})
	result.clientCPU += float64(children.Microseconds()) / units
	want, wantErr := checksum(dir)
	got, err := checksum(filepath.Join(t.downloads(), filepath.Base(dir)))
	if err = cmp.Or(wantErr, err); err == nil && got != want {
		err = errors.New("the saved files differ from those that were sent")
	}
	return result, err
}

// checksum covers the names and content of the files in dir.
func checksum(dir string) (uint32, error) {
	sum := crc32.NewIEEE()
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		f, err := os.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			return 0, err
		}
		_, err = io.Copy(sum, io.MultiReader(strings.NewReader(e.Name()), f))
		if err := cmp.Or(err, f.Close()); err != nil {
			return 0, err
		}
	}
	return sum.Sum32(), err
}

// A transfer is a sotto share that waits, and the sotto get for it.
type transfer struct {
	t          *trial
	share, get *exec.Cmd
	receiver   host // of get
}

func startTransfer(t *trial, dir string) (*transfer, error) {
	if err := startSotto(t, "ws", "", "--limits", "off"); err != nil {
		return nil, err
	}
	return offer(t, dir, thisHost{}, thisHost{})
}

// offer starts sotto share at the trial's server. The flags are for both sides.
func offer(t *trial, dir string, sender, receiver host, flags ...string) (*transfer, error) {
	x := &transfer{t: t, receiver: receiver}
	x.share = t.command("sotto", append([]string{"share", dir, "--json", "--relay", t.server.url()}, flags...)...)
	x.share.Stderr = new(bytes.Buffer)
	out, err := x.share.StdoutPipe()
	if err == nil {
		err = sender.Start(x.share)
	}
	if err != nil {
		return nil, err
	}
	var first struct{ Code string }
	if line, _ := bufio.NewReader(out).ReadBytes('\n'); json.Unmarshal(line, &first) != nil {
		return nil, fmt.Errorf("sotto share has printed no code: %v\n%s", x.share.Wait(), x.share.Stderr)
	}
	x.get = t.command("sotto", append([]string{"get", first.Code, "--yes", "--dir", t.downloads()}, flags...)...)
	x.get.Stderr = new(bytes.Buffer)
	return x, nil
}

// run starts get, and returns the CPU time of both sides when they have ended.
func (x *transfer) run() time.Duration {
	x.t.check(x.receiver.Start(x.get))
	return x.t.waitFor(x.get, x.share)
}

// waitFor returns the CPU time of the processes when they have ended. Their Stderr must be a buffer.
func (t *trial) waitFor(processes ...*exec.Cmd) (cpu time.Duration) {
	for _, p := range processes {
		if err := p.Wait(); err != nil {
			t.fail(fmt.Errorf("%s %s: %w\n%s", filepath.Base(p.Path), p.Args[1], err, p.Stderr))
		} else {
			cpu += p.ProcessState.UserTime() + p.ProcessState.SystemTime()
		}
	}
	return cpu
}

// measureShare times sotto share and sotto get, from the start of get.
func (s source) measureShare(t *trial, units float64) (sample, error) {
	return s.measureCopy(t, units, func(dir string) (func() time.Duration, error) {
		x, err := startTransfer(t, dir)
		return func() time.Duration { return x.run() }, err
	})
}

// shareLargeFile measures megabytes from a file to a synced file.
func shareLargeFile(t *trial) (sample, error) {
	return t.largeFile().measureShare(t, float64(t.shareSize)/1e6)
}

// natsLargeFile is the baseline of shareLargeFile.
func natsLargeFile(t *trial) (sample, error) {
	return t.largeFile().measureCopy(t, float64(t.shareSize)/1e6, func(dir string) (func() time.Duration, error) {
		p, err := connectNATS(t, "")
		if err != nil {
			return nil, err
		}
		send, err := p.fileSender()
		f, openErr := os.Open(filepath.Join(dir, "0"))
		t.cleanup(func() { _ = f.Close() })
		return func() time.Duration {
			t.check(send(filepath.Join(filepath.Base(dir), "0"), func(yield func([]byte) bool) {
				for block := make([]byte, blockSize); ; {
					if n, _ := io.ReadFull(f, block); n == 0 || !yield(block[:n]) { // the checksum shows an error
						return
					}
				}
			}))
			return 0
		}, cmp.Or(err, openErr, os.Mkdir(filepath.Join(t.downloads(), filepath.Base(dir)), 0o700))
	})
}
