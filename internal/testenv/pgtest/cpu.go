package pgtest

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// CPUTime returns the user and system time of all the server's processes, including those that have ended. It is
// zero on a system without Linux's /proc.
func (s *Server) CPUTime() (total time.Duration) {
	const tick = 10 * time.Millisecond // USER_HZ is 100
	pidFile, _ := os.ReadFile(filepath.Join(s.data(), "postmaster.pid"))
	postmaster, _, _ := strings.Cut(string(pidFile), "\n")
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		stat, _ := os.ReadFile(dir + "/stat")
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(fields) < 15 || filepath.Base(dir) != postmaster && fields[1] != postmaster {
			continue
		}
		for _, field := range fields[11:15] { // utime, stime, cutime and cstime
			ticks, _ := strconv.Atoi(field)
			total += time.Duration(ticks) * tick
		}
	}
	return total
}
