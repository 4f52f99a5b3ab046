package relay

import (
	"context"
	"errors"
	"strings"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/transport"
)

// Limited reports to Server.OnLimit that a limit has refused or delayed something on this
// connection. Dialects call it for their own limits, with the name of the field that sets
// the limit. It may be called from any goroutine.
func (p *Port) Limited(limit string) { p.s.limited(p.began.dialect.Name(), limit) }

func (s *Server) limited(dialect, limit string) {
	if s.OnLimit != nil && limit != "" {
		s.OnLimit(dialect, limit)
	}
}

// sizeLimit returns the name of the limit on the size of the connection's next message.
func (p *Port) sizeLimit() string {
	switch {
	case !p.ready:
		return "UnreadyBytes"
	case p.conn.Value(transport.DatagramKey) != nil:
		return "DatagramBytes,MessageBytes"
	}
	return "MessageBytes"
}

// topicLimit returns the name of the limit that a topic or filter exceeds, or "".
func topicLimit(topic string, l *DialectLimits) string {
	switch {
	case len(topic) > l.TopicBytes:
		return "TopicBytes"
	case strings.Count(topic, "/") >= l.TopicLevels:
		return "TopicLevels"
	}
	return ""
}

// inboxLimited reports the limit, if any, that made the inbox refuse or evict a message.
func (s *Server) inboxLimited(by origin, r inbox.Result) {
	var limit string
	switch {
	case errors.Is(r.Err, inbox.ErrStorageFull):
		limit = "Inbox"
	case errors.Is(r.Err, inbox.ErrSenderQuota):
		limit = "InboxSenderBytes,InboxPerSender,SenderTotal"
	case errors.Is(r.Err, inbox.ErrInboxFull), len(r.Dropped) > 0:
		limit = "InboxBytes,InboxMessages"
	}
	switch by := by.(type) {
	case *Port:
		by.Limited(limit)
	case *outsider:
		s.limited(by.dialect, limit)
	default:
		s.limited("mesh", limit)
	}
}

// defaultState is the State of a server that was given none. It reports when it is full.
type defaultState struct {
	State
	s *Server
}

func (d defaultState) Put(ctx context.Context, bucket, key string, value []byte) error {
	err := d.State.Put(ctx, bucket, key, value)
	if errors.Is(err, inbox.ErrStorageFull) {
		d.s.limited("", "StateBytes")
	}
	return err
}
