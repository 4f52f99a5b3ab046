package netns

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
)

// A namespace is a thread that has left the machine's network, and runs functions for others.
type namespace struct {
	thread int
	calls  chan func()
	closed chan struct{}
}

func (n *Network) newNamespace() (*namespace, error) {
	ns := &namespace{calls: make(chan func()), closed: make(chan struct{})}
	entered := make(chan error)
	go ns.serve(entered)
	if err := <-entered; err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	n.closers = append(n.closers, func() { close(ns.closed) })
	return ns, nil
}

// serve never unlocks a thread that has entered the namespace, so the thread ends with it.
func (ns *namespace) serve(entered chan<- error) {
	runtime.LockOSThread()
	if onMainThread() {
		// The main thread cannot end. Occupy it until another goroutine has locked another thread.
		other := make(chan error)
		go ns.serve(other)
		err := <-other
		runtime.UnlockOSThread()
		entered <- err
		return
	}
	var err error
	ns.thread, err = unshare()
	entered <- err
	for err == nil {
		select {
		case call := <-ns.calls:
			call()
		case <-ns.closed:
			return
		}
	}
}

// Do calls f in the namespace, one call at a time. Sockets that f opens stay there, whoever uses
// them later. Goroutines that f starts are outside, so f must dial IP addresses, not names.
func (ns *namespace) Do(f func() error) error {
	result := make(chan error, 1)
	select {
	case ns.calls <- func() { result <- f() }:
		return <-result
	case <-ns.closed:
		return errors.New("the network is closed")
	}
}

// Start starts cmd in the namespace. It is killed when the network is closed or this process ends;
// its own children are not.
func (ns *namespace) Start(cmd *exec.Cmd) error {
	endWithThread(cmd)
	return ns.Do(cmd.Start)
}

// Run runs a system tool, such as ip or nft, in the namespace. An error includes its output.
func (ns *namespace) Run(name string, args ...string) error { return ns.run("", name, args...) }

func (ns *namespace) ip(format string, args ...any) error {
	return ns.run(fmt.Sprintf(format, args...), "ip", "-batch", "-")
}

func (ns *namespace) nft(rules string) error { return ns.Run("nft", rules) }

func (ns *namespace) run(input, name string, args ...string) error {
	path, err := tool(name)
	if err != nil {
		return err
	}
	var output bytes.Buffer
	cmd := exec.Command(path, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input+"\n"), &output, &output
	if err = ns.Start(cmd); err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", cmd, input, err, &output)
	}
	return nil
}

func tool(name string) (string, error) {
	if path, err := exec.LookPath("/usr/sbin/" + name); err == nil {
		return path, nil
	}
	return exec.LookPath(name)
}
