package relay

import (
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// FilePermissions says what a peer may do with stored files. It also needs a file's reference or token.
type FilePermissions struct {
	Read  bool
	Write bool // upload and erase
}

// buildFiles builds the core's side of stored files. The brep dialect serves them.
func (s *Server) buildFiles() {
	if s.Files == nil {
		return
	}
	pool := func(divisor int64) *budget.Pool {
		return s.transit.NewPool(budget.PoolOptions{Limit: s.limits.TransitBytes / divisor, LimitSources: s.host.LimitSources})
	}
	s.host.Files = &host.Files{
		Keeper: filestore.New(filestore.Config{
			Store: s.Files, State: s.State, Tasks: s.tasks, Log: s.log,
			FileBytes: s.limits.FileBytes, StoreBytes: max(s.limits.FileStoreBytes, 0), TTL: s.limits.FileTTL,
		}),
		Uploads: pool(4), SlowUploads: pool(4), Downloads: pool(8), Requests: pool(16),
	}
}
