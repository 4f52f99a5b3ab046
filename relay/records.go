package relay

import (
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

// The brep dialect serves the records of identities (spec records.md). This file has the core's side.

// recordSweepInterval is long, because records last for a year and a sweep looks at every key.
const recordSweepInterval = time.Hour

func (s *Server) buildRecords() {
	limit := s.limits.RecordBytes
	switch s.State.(type) {
	case defaultState, *inbox.MemoryState:
		if s.Limits.RecordBytes <= 0 {
			limit = min(limit, s.limits.StateBytes/4)
		}
	}
	s.host.Records = recordstore.NewTable(s.State, limit, s.log)
}

func (s *Server) sweepRecords() {
	err := s.host.Records.Sweep(s.ctx, max(host.MinIdleLifetime, s.limits.LogTTL))
	if err != nil {
		s.host.StoreFailed(fmt.Errorf("cannot delete expired records: %w", err))
	}
}
