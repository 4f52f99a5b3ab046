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

// A job is a program and all processes that it has started. Since we adopt orphans, and run one job at a time, those are our
// descendants, whatever their process groups and sessions.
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

// withProcesses calls f with the IDs of the job's processes. No orphan is reaped meanwhile, so if the job has any
// process, one of these still exists.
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
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0) // it is older than that file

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

// descendants returns the processes below this one, without those in skip and all below them.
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
	visit(os.Getpid()) // for those that have been orphaned meanwhile
	return found
}

// children returns nothing for a process that has ended.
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
