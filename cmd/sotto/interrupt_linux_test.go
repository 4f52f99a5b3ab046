//go:build long || medium

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// A pipeline is cat and the program in one process group, as a shell starts them.
type pipeline struct {
	*running // only for the output
	producer *exec.Cmd
	program  *exec.Cmd
	input    io.Writer
	pipe     *os.File // the program's standard input
}

func startPipeline(t *testing.T, env environment, args ...string) *pipeline {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	p := &pipeline{running: &running{t: t}, producer: exec.CommandContext(t.Context(), "cat"), pipe: r}
	p.input, err = p.producer.StdinPipe()
	require.NoError(t, err)
	p.producer.Stdout, p.producer.SysProcAttr = w, &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, p.producer.Start())
	p.program = process(t, t.TempDir(), []string{"SOTTO_RELAY=" + env["SOTTO_RELAY"], "SOTTO_IDENTITY=" + env["SOTTO_IDENTITY"]}, args...)
	p.program.Stdin, p.program.Stdout, p.program.Stderr = r, &p.out, &p.errOut
	p.program.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: p.producer.Process.Pid}
	require.NoError(t, p.program.Start())
	return p
}

// interrupt signals the group while the program is reading, and returns the program's exit code.
func (p *pipeline) interrupt(signal syscall.Signal) int {
	_, err := io.WriteString(p.input, strings.Repeat("x", 256<<10)) // more than two pipes and cat can hold
	require.NoError(p.t, err)
	require.NoError(p.t, syscall.Kill(-p.producer.Process.Pid, signal))
	_, _, _ = p.producer.Wait(), p.program.Wait(), p.pipe.Close()
	return p.program.ProcessState.ExitCode()
}

// TestInterruptedPipeline checks that the end of a producer that has got the same signal is not taken for
// the end of its output.
func TestInterruptedPipeline(t *testing.T) {
	home(t)
	r := tunnelRigAt(t, runRelay(t, "--limits=off").url)
	fails := func(args ...string) func(*testing.T, syscall.Signal) bool {
		return func(t *testing.T, signal syscall.Signal) bool {
			return startPipeline(t, r.ann, args...).interrupt(signal) != 0
		}
	}
	cases := map[string]func(*testing.T, syscall.Signal) (noticed bool){
		"send a stream": fails("send", r.bobKey, "-"),
		"send a pipe":   fails("send", r.bobKey, "/dev/fd/0"),
		"send a text":   fails("send", r.bobKey),
		"pub":           fails("pub", "topic"),
		"pub lines": func(t *testing.T, signal syscall.Signal) bool {
			p := startPipeline(t, r.ann, "pub", "topic", "--lines")
			code := p.interrupt(signal)
			return code == -1 || code == 0 && strings.Contains(p.out.String(), "published: 0")
		},
		"share": func(t *testing.T, signal syscall.Signal) bool {
			p, dir := startPipeline(t, r.ann, "share", "-"), t.TempDir()
			get := startIn(t, r.bob, "get", p.sharedCode(), "--yes", "--dir", dir)
			code := p.interrupt(signal)
			require.Eventually(t, func() bool { return len(get.done) > 0 }, wait, tick)
			_, err := os.Stat(filepath.Join(dir, "stdin"))
			return code != 0 && get.end() != 0 && err != nil
		},
		"connect": func(t *testing.T, signal syscall.Signal) bool {
			if signal == syscall.SIGHUP { // which is how ssh ends a connection regularly
				signal = syscall.SIGINT
			}
			p, target, ended := startPipeline(t, r.ann, "connect", r.bobKey, "test"), r.accept(), make(chan error, 1)
			defer target.Close()
			go func() {
				_, err := io.Copy(io.Discard, target)
				ended <- err
			}()
			return p.interrupt(signal) != 0 && <-ended != nil
		},
	}
	signals, tries := []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}, 150
	if testenv.Quick() {
		tries = len(signals)
	}
	tryAll := func(t *testing.T) {
		for name, try := range cases {
			t.Run(name, func(t *testing.T) {
				missed := 0
				for i := range tries {
					if !try(t, signals[i%len(signals)]) {
						missed++
					}
				}
				assert.Zero(t, missed, "of %d cut inputs were taken as complete", tries)
			})
		}
	}
	t.Run("idle", tryAll)
	t.Run("busy", func(t *testing.T) {
		testenv.Long(t)
		for range runtime.NumCPU() {
			load := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
			require.NoError(t, load.Start())
			t.Cleanup(func() { _ = load.Wait() })
		}
		tryAll(t)
	})
}
