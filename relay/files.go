package relay

import (
	"context"
	"net/netip"
	"time"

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
			Store: s.Files, State: s.State, Tasks: s.tasks, Log: s.log, DoubtsClock: s.host.DoubtsClock,
			FileBytes: s.limits.FileBytes, StoreBytes: max(s.limits.FileStoreBytes, 0), TTL: s.limits.FileTTL,
			NoteUploaders: s.Authenticate != nil, Extends: s.lasting.files,
		}),
		Uploads: pool(4), SlowUploads: pool(4), Downloads: pool(8), Requests: pool(16),
		ReadAhead:      pool(2),
		HasSpareMemory: func() bool { return s.transit.Used() < s.limits.TransitBytes/2 },
		Outsiders: &host.Outsiders{
			AreLockedOut: s.Authenticate != nil,
			SourceRate:   s.limits.PublicFileByteRate,
			TotalRate:    s.limits.PublicFileTotalByteRate,
			WriteTimeout: s.limits.WriteTimeout,
			Memory:       s.transit.NewPool(budget.PoolOptions{Limit: s.limits.TransitBytes / 16, LimitSources: true}),
			CheckSource:  s.checkOutsider,
			AskPolicy:    s.askAboutOutsider,
			Limited:      func(limit string) { s.limited("", limit) },
		},
	}
}

// outsiderDialect is the ConnInfo.Dialect of a request for a file without a session.
const outsiderDialect = "public-files"

// checkOutsider implements host.Outsiders.CheckSource.
func (s *Server) checkOutsider(source netip.Prefix) error {
	if s.Ready() != nil || s.Load() == Overloaded {
		return &Refusal{Code: CodeOverloaded, Reason: "the relay is overloaded or not ready; try again later"}
	}
	if rejection := s.admission.Check(source, time.Now()); rejection != nil {
		return &rejection.Refusal
	}
	return nil
}

// askAboutOutsider implements host.Outsiders.AskPolicy.
func (s *Server) askAboutOutsider(ctx context.Context, o host.Outsider) error {
	conn := ConnInfo{ID: s.conns.sequence.Add(1), Dialect: outsiderDialect, Remote: o.Remote, Opened: time.Now(), Value: o.Value}
	file := Address{Realm: RealmFile, Name: string(o.File[:])}
	refusal := consult(ctx, s, outsiderDialect, hookConnect, s.Policy.Connect, conn)
	switch {
	case refusal != nil:
	case o.Erases:
		refusal = consult(ctx, s, outsiderDialect, hookPublish, s.Policy.Publish, SendInfo{Conn: conn, To: file})
	default:
		refusal = consult(ctx, s, outsiderDialect, hookJoin, s.Policy.Join, JoinInfo{Conn: conn, Group: file})
	}
	if refusal != nil {
		return refusal
	}
	return nil
}
