//go:build unix && !linux

package mail

import (
	"os/exec"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// A job is a program and its process group. Only Linux finds the other processes that a program has started.
type job struct{ cmd *exec.Cmd }

func newJob(_ *console.Console, cmd *exec.Cmd) *job { return &job{cmd} }

func (j *job) start() error { return j.cmd.Start() }

func (j *job) withProcesses(f func(pids []int)) { f([]int{j.cmd.Process.Pid}) }
