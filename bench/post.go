package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	postsInARow  = 20
	postsInBurst = 24
)

// A poster runs a program once, to post one message.
type poster func() error

// run runs a program to its end.
func (t *trial) run(program string, args ...string) error {
	out, err := t.command(program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), args[0], err, out)
	}
	return nil
}

// sottoPoster starts a relay with a disk store, and makes a group there.
func sottoPoster(t *trial) (poster, error) {
	err := startSotto(t, "ws", "", "--data", "data", "--limits", "off")
	if err != nil {
		return nil, err
	}
	err = t.run("sotto", "group", "create", "team", "--relay", t.server.url())
	return func() error { return t.run("sotto", "post", "team", "-m", "hi") }, err
}

// ntfyPoster starts the ntfy in the PATH with a disk store.
func ntfyPoster(t *trial) (poster, error) {
	ntfy, err := exec.LookPath("ntfy")
	if err != nil {
		return nil, err
	}
	s, err := newServer(t, "http")
	if err != nil {
		return nil, err
	}
	err = os.WriteFile(filepath.Join(t.dir, "empty.yml"), nil, 0o600) // in place of the machine's settings
	if err != nil {
		return nil, err
	}
	err = s.start(t, ntfy, "serve", "--config", "empty.yml", "--listen-http", s.address, "--profile-listen-http", s.profiler,
		"--cache-file", "cache.db", "--visitor-request-limit-exempt-hosts", "127.0.0.1")
	return func() error { return t.run(ntfy, "publish", "--config", "empty.yml", s.url()+"/team", "hi") }, err
}

// timePosts measures the milliseconds that a function takes to post, after one post that is not timed.
func timePosts(start func(*trial) (poster, error), do func(*trial, poster) (divisor int)) measurement {
	return func(t *trial) (sample, error) {
		post, err := start(t)
		if err != nil {
			return sample{}, err
		}
		t.check(post())
		began := time.Now()
		divisor := do(t, post)
		return sample{value: time.Since(began).Seconds() * 1000 / float64(divisor)}, nil
	}
}

func eachPost(t *trial, post poster) int {
	for range postsInARow {
		t.check(post())
	}
	return postsInARow
}

func postsInTurn(t *trial, post poster) int {
	for range postsInBurst {
		t.check(post())
	}
	return 1
}

func postsAtOnce(t *trial, post poster) int {
	var running sync.WaitGroup
	for range postsInBurst {
		running.Go(func() { t.check(post()) })
	}
	running.Wait()
	return 1
}

// pipedLines measures the milliseconds that one sotto post takes for many lines of input.
func pipedLines(t *trial) (sample, error) {
	_, err := sottoPoster(t)
	if err != nil {
		return sample{}, err
	}
	cmd := t.command("sotto", "post", "team")
	cmd.Stdin = strings.NewReader(strings.Repeat("a line of a build's log\n", t.logEntries))
	began := time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return sample{}, fmt.Errorf("sotto post: %w\n%s", err, out)
	}
	return sample{value: time.Since(began).Seconds() * 1000}, nil
}
