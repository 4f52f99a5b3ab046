package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// hasProc reports whether the system has Linux's /proc, from which CPU time is read.
func hasProc() bool {
	_, err := os.Stat("/proc/self/stat")
	return err == nil
}

// field returns the value in the first line of text that has the form: name, separator, value.
func field(text []byte, name, separator string) string {
	for line := range strings.Lines(string(text)) {
		if key, value, _ := strings.Cut(line, separator); strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// cpuTime returns the user and system time of a process, or zero if it is unknown.
func cpuTime(pid int) time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ is 100
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(fields[11])
	system, _ := strconv.Atoi(fields[12])
	return time.Duration(user+system) * tick
}

// peakMemory returns the most resident memory that a process has had, in MiB, or zero if it is unknown.
func peakMemory(pid int) float64 {
	var kib float64
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, _ = fmt.Sscan(field(status, "VmHWM", ":"), &kib)
	return kib / 1024
}

// memory returns the bytes that the server needs: all that its Go runtime has obtained from the system,
// less the heap that is free after garbage collection. Resident memory would depend on how much of
// the free heap has been touched, and how much the runtime has returned so far.
func (s *server) memory(ctx context.Context) (float64, error) {
	var stats []byte
	for range 3 { // two collections empty sync.Pools, and the third frees what their cleanups release
		var err error
		if stats, err = fetch(ctx, "http://"+s.profiler+"/debug/pprof/heap?gc=1&debug=1"); err != nil {
			return 0, err
		}
	}
	total, totalErr := strconv.ParseFloat(field(stats, "# Sys", "="), 64)
	free, freeErr := strconv.ParseFloat(field(stats, "# HeapIdle", "="), 64)
	if err := errors.Join(totalErr, freeErr); err != nil {
		return 0, fmt.Errorf("cannot read the server's memory: %w", err)
	}
	return total - free, nil
}

func fetch(ctx context.Context, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, response.Status)
	}
	return io.ReadAll(response.Body)
}

// checkDescriptors returns an error unless the process can open n more files. The servers inherit its limit.
func checkDescriptors(n int) error {
	for i := range n {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return fmt.Errorf("the run needs %d file descriptors, but only %d are available; raise ulimit -n or lower -connections", n, i)
		}
		defer f.Close()
	}
	return nil
}

// describeRun returns the sentences that describe the machine, the versions and the settings.
func describeRun(ctx context.Context, g *rig) string {
	lastWord := func(program string, args ...string) string {
		out, err := exec.CommandContext(ctx, program, args...).Output()
		if words := strings.Fields(string(out)); err == nil && len(words) > 0 {
			return words[len(words)-1]
		}
		return "(unknown version)"
	}
	cores := fmt.Sprintf("%d cores", runtime.NumCPU())
	info, _ := os.ReadFile("/proc/cpuinfo")
	if model := field(info, "model name", ":"); model != "" {
		cores += " (" + model + ")"
	}
	version := g.sotto
	if version == "" {
		version = lastWord("git", "describe", "--always", "--dirty")
	}
	return fmt.Sprintf("Measured on %s, %s/%s, with %s, sotto %s, nats-server %s and nats.go v%s.\n"+
		"Rounds: %d of %v each, and %d for memory. Connections for logins and memory: %s.",
		cores, runtime.GOOS, runtime.GOARCH, runtime.Version(), version,
		lastWord(programPath(g.programs, "nats-server"), "--version"), nats.Version,
		g.rounds, g.duration, g.roundsOf(memoryTable), withCommas(g.connections))
}

// openFiles returns the number of a process's file descriptors, or zero if it is unknown.
func openFiles(pid int) int {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	return len(entries)
}
