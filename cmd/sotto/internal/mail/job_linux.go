package mail

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// A job is a program and all processes that it has started. This process adopts orphans and runs one job at a time,
// so the job's processes are its descendants, whatever their process groups and sessions.
type job struct {
	cmd     *exec.Cmd
	reaper  *reaper      // nil if only the program and its group are known
	earlier map[int]bool // our descendants before the job, such as the daemons of earlier jobs
}

func newJob(con *console.Console, cmd *exec.Cmd) *job {
	j := &job{cmd: cmd}
	if con.OwnsProcess() {
		j.reaper = startReaper()
	}
	return j
}

func (j *job) start() error {
	j.cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM
	if j.reaper == nil {
		return j.cmd.Start()
	}
	j.reaper.mu.Lock()
	defer j.reaper.mu.Unlock()
	j.earlier = descendants(nil)
	err := j.cmd.Start()
	if err == nil {
		j.reaper.program = j.cmd.Process.Pid
	}
	return err
}

// withProcesses calls f with the IDs of the job's processes. No orphan is reaped during the call, so if the job still
// has any process, at least one of the IDs is still in use.
func (j *job) withProcesses(f func(pids []int)) {
	if j.reaper == nil {
		f([]int{j.cmd.Process.Pid})
		return
	}
	j.reaper.mu.Lock()
	defer j.reaper.mu.Unlock()
	f(slices.Collect(maps.Keys(descendants(j.earlier))))
}

// A reaper waits for the orphans that this process adopts.
type reaper struct {
	mu      sync.Mutex
	program int // the child for which package exec waits
}

// startReaper makes this process adopt the orphans among its descendants. It returns nil if /proc does not list its children.
var startReaper = sync.OnceValue(func() *reaper {
	const setChildSubreaper = 36 // PR_SET_CHILD_SUBREAPER
	_, err := os.Stat(fmt.Sprintf("/proc/self/task/%d/children", os.Getpid()))
	if err != nil {
		return nil
	}
	// The error is ignored, since every kernel that has this file in /proc supports the call.
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0)

	r := new(reaper)
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	go func() {
		for range exits {
			r.reap()
		}
	}()
	return r
})

func (r *reaper) reap() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, pid := range children(os.Getpid()) {
		if pid != r.program {
			_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
		}
	}
}

// descendants returns the descendants of this process, except for the processes in skip and their descendants.
func descendants(skip map[int]bool) map[int]bool {
	found := make(map[int]bool)
	var visit func(parent int)
	visit = func(parent int) {
		for _, pid := range children(parent) {
			if !skip[pid] && !found[pid] {
				found[pid] = true
				visit(pid)
			}
		}
	}
	visit(os.Getpid())
	visit(os.Getpid()) // again, for the processes that were orphaned during the first pass
	return found
}

// children returns the children of a process, or nothing if the process has ended.
func children(parent int) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for field := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}
