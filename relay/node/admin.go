package node

import (
	"sync"

	"github.com/sotto-relay/sotto/internal/adminsocket"
	"github.com/sotto-relay/sotto/relay/admin"
)

// Admin returns the operations of sotto admin. They work without Config.AdminSocket.
func (n *Node) Admin() *admin.Admin { return n.admin }

// openAdminSocket returns nil if c asks for no socket.
func openAdminSocket(c *Config) (*adminsocket.Socket, error) {
	if c.AdminSocket == "" {
		return nil, nil
	}
	return adminsocket.Listen(c.AdminSocket)
}

// startAdmin is called once the Node has its server and listeners.
func (n *Node) startAdmin(c *Config, hits *limitHits) {
	store, _ := c.Store.(admin.Backupper)
	n.admin = admin.New(admin.Config{Server: n.srv, Store: store, Identity: c.Identity, Limits: func() []admin.LimitCount {
		counts := hits.list()
		for _, l := range n.UDPListeners() { // which drop datagrams before the server sees them
			stats := l.Stats()
			counts = append(counts,
				admin.LimitCount{Limit: admin.Limit{Dialect: "json", Name: "SourceRate"}, Hits: uint64(stats.Limited)},
				admin.LimitCount{Limit: admin.Limit{Dialect: "json", Name: "DatagramBytes"}, Hits: uint64(stats.TooLarge)})
		}
		return counts
	}})
	if n.adminSocket != nil {
		n.start("the admin socket", func() error { return n.adminSocket.Serve(n.admin, n.log) })
	}
}

// limitHits counts the calls of Config.OnLimit. Their arguments are constants, so there are few.
type limitHits struct {
	mu   sync.Mutex
	hits map[admin.Limit]uint64
}

// countLimitHits adds the counting to c.OnLimit.
func countLimitHits(c *Config) *limitHits {
	h, next := &limitHits{hits: make(map[admin.Limit]uint64)}, c.OnLimit
	c.OnLimit = func(dialect, limit string) {
		h.mu.Lock()
		h.hits[admin.Limit{Dialect: dialect, Name: limit}]++
		h.mu.Unlock()
		if next != nil {
			next(dialect, limit)
		}
	}
	return h
}

func (h *limitHits) list() (counts []admin.LimitCount) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for limit, hits := range h.hits {
		counts = append(counts, admin.LimitCount{Limit: limit, Hits: hits})
	}
	return counts
}
