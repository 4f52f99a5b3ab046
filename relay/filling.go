package relay

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// A durable store is not emptied by age, so its operator has to hear early that room is running out.

const (
	nearlyFull     = 0.8
	nearlyFullLogs = 0.7 // lower, because the last eighth of the room is reserved for small logs

	fillingInterval = time.Minute
	fillingReminder = 24 * time.Hour
)

// filling implements host.Server.Filling. It leaves out a resource that it fails to measure, because other tasks
// report the store's failures.
func (s *Server) filling(ctx context.Context) (resources []logs.Resource) {
	if gauge, ok := inbox.As[inbox.Gauge](s.Inbox); ok {
		if used, _ := gauge.Fill(0); used >= nearlyFull {
			resources = append(resources, logs.WholeStore)
		}
	}
	space := s.logSpace()
	if u, err := space.Usage(ctx, logspace.Source{}); err == nil && float64(u.Used) > nearlyFullLogs*float64(u.Capacity) {
		resources = append(resources, logs.LogRoom)
	}
	if files := s.host.Files; files != nil {
		if total, room, err := files.Totals(ctx); err == nil && float64(total.Bytes) > nearlyFull*float64(room) {
			resources = append(resources, logs.FileRoom)
		}
	}
	if found, _ := space.HasFeedAbove(ctx, nearlyFull); found {
		resources = append(resources, logs.OneChat)
	}
	return resources
}

// fillingWarnings has a warning for each resource, and the name of its limit for Server.DescribeLimit.
var fillingWarnings = map[logs.Resource]struct{ text, limit string }{
	logs.WholeStore: {"the store is nearly full; when it is full, new letters and posts are refused", "Inbox"},
	logs.LogRoom:    {"the room for logs is nearly full; when it is full, new posts are refused", "LogSpace"},
	logs.FileRoom:   {"the room for files is nearly full; when it is full, new files are refused", "FileStoreBytes"},
	logs.OneChat:    {"a chat is nearly full; when it is full, it drops its oldest entries", "LogEntries,LogBytes"},
}

// watchFilling starts a task that warns when a resource is nearly full, at most once a day for each resource.
func (s *Server) watchFilling() {
	warned := make(map[logs.Resource]time.Time)
	s.tasks.Repeat(fillingInterval, func(time.Duration) {
		for _, resource := range s.filling(s.ctx) {
			if time.Since(warned[resource]) < fillingReminder {
				continue
			}
			warned[resource] = time.Now()
			warning := fillingWarnings[resource]
			name, remedy := s.describeLimit(limitKey{limit: warning.limit})
			s.log.Warn(warning.text, "limit", name, "remedy", remedy)
		}
	})
}
