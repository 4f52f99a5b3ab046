package relay

import (
	"reflect"
	"strings"
	"sync"
	"time"
)

const (
	limitQuietTime  = time.Minute // limitQuietTime is the time without hits after which a limit counts as no longer reached.
	maxLoggedLimits = 256         // maxLoggedLimits is how many limits are tracked at a time. Other dialects choose their own names.
)

// A limitLog tells the operator when a limit begins to affect clients, and when that is over. It is safe for concurrent use.
type limitLog struct {
	server *Server
	start  sync.Once

	mu      sync.Mutex
	reached map[limitKey]*limitHits
}

// A limitKey holds the arguments of Server.OnLimit.
type limitKey struct{ dialect, limit string }

type limitHits struct{ total, atLastCheck int64 }

func newLimitLog(s *Server) *limitLog {
	return &limitLog{server: s, reached: make(map[limitKey]*limitHits)}
}

// add implements host.Server.LogLimit.
func (l *limitLog) add(dialect, limit string, times int64) {
	k := limitKey{dialect, limit}
	if times == 0 || !l.count(k, times) {
		return
	}
	l.start.Do(func() { l.server.tasks.Repeat(limitQuietTime, l.reportEnded) })
	name, remedy := l.server.describeLimit(k)
	l.server.log.Warn("a limit is refusing or slowing clients", "limit", name, "times", times, "remedy", remedy)
}

// count records hits, and reports whether they are the first.
func (l *limitLog) count(k limitKey, times int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if hits := l.reached[k]; hits != nil {
		hits.total += times
		return false
	}
	if len(l.reached) == maxLoggedLimits {
		return false
	}
	l.reached[k] = &limitHits{total: times}
	return true
}

// reportEnded logs and forgets the limits that have not been hit since its last call.
func (l *limitLog) reportEnded(time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, hits := range l.reached {
		if hits.total == hits.atLastCheck {
			delete(l.reached, k)
			name, _ := l.server.describeLimit(k)
			l.server.log.Info("a limit is no longer reached", "limit", name, "times", hits.total)
		}
		hits.atLastCheck = hits.total
	}
}

func (s *Server) describeLimit(k limitKey) (name, remedy string) {
	if s.DescribeLimit != nil {
		return s.DescribeLimit(k.dialect, k.limit)
	}
	name = strings.TrimSpace(k.dialect + " " + k.limit)
	field, _, _ := strings.Cut(k.limit, ",")
	if _, ok := reflect.TypeFor[DialectLimits]().FieldByName(field); ok && k.dialect != "" {
		return name, "raise it in relay.Limits.Dialects"
	}
	if _, ok := reflect.TypeFor[Limits]().FieldByName(field); ok {
		return name, "raise it in relay.Limits"
	}
	return name, "see the documentation of relay.Server.OnLimit"
}
