package main

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// warmUp precedes each measurement. It is long enough to use up the bursts of the default limits.
const warmUp = 500 * time.Millisecond

func buildServers(ctx context.Context, dir string) error {
	for _, args := range [][]string{
		{"build", "-C", "..", "-o", filepath.Join(dir, "sotto"), "./cmd/sotto"},
		{"build", "-o", filepath.Join(dir, "nats-server"), "github.com/nats-io/nats-server/v2"},
	} {
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Stderr = os.Stderr
		if err := cmd.Run(); err != nil {
			return errors.New("cannot build the servers; run this program in the directory bench")
		}
	}
	return nil
}

// A trial is one measurement, with its own server.
type trial struct {
	ctx      context.Context
	fail     context.CancelCauseFunc
	dir      string       // has the servers' programs and files
	address  string       // where the server is to listen
	progress atomic.Int64 // units of work that are complete
	cleanups []func()
}

// measure returns the rate at which c performs w.
func measure(ctx context.Context, dir string, w workload, c contender) (float64, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	t := &trial{dir: dir, address: l.Addr().String()}
	l.Close()
	ctx, cancel := context.WithTimeout(ctx, *duration+30*time.Second)
	defer cancel()
	t.ctx, t.fail = context.WithCancelCause(ctx)
	defer func() {
		t.fail(nil)
		for _, f := range slices.Backward(t.cleanups) {
			f()
		}
	}()

	p, err := c.open(t)
	if err != nil {
		return 0, err
	}
	step, err := w.prepare(t, p)
	if err != nil {
		return 0, err
	}
	go func() {
		for t.ctx.Err() == nil {
			if err := step(); err != nil {
				t.fail(err)
			}
		}
	}()
	time.Sleep(warmUp)
	before, start := t.progress.Load(), time.Now()
	time.Sleep(*duration)
	return float64(t.progress.Load()-before) / time.Since(start).Seconds() / w.divisor, context.Cause(t.ctx)
}

func (t *trial) cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

// serve starts a server, and waits until it accepts connections.
func (t *trial) serve(program string, args ...string) error {
	cmd := exec.Command(filepath.Join(t.dir, program), args...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+t.dir, "HOME="+t.dir)
	if err := cmd.Start(); err != nil {
		return err
	}
	t.cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	for t.ctx.Err() == nil {
		if conn, err := net.Dial("tcp", t.address); err == nil {
			return conn.Close()
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.New(program + " has not started")
}
