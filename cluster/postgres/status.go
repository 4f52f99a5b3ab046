package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/cluster"
)

// Status describes a cluster at one moment.
type Status struct {
	Nodes []NodeStatus // Nodes are in the order in which they joined.

	// Messages and Bytes are the totals of the inbox, as in inbox.Store.
	Messages int
	Bytes    int64
}

// NodeStatus describes a member of a cluster.
type NodeStatus struct {
	ID     cluster.NodeID
	Name   string // Options.NodeName
	Joined time.Time

	// LeaseLeft is negative for a dead node that no other node has evicted yet.
	LeaseLeft time.Duration

	// Sessions is the number of the node's rows in sets of the kind cluster.Sessions.
	Sessions int
}

// Status returns the nodes of the cluster and the totals of its inbox. The DB need not have joined.
func (db *DB) Status(ctx context.Context) (_ *Status, err error) {
	status := new(Status)
	if status.Messages, status.Bytes, err = db.Inbox().Totals(ctx); err != nil {
		return nil, err
	}
	status.Nodes, err = collect(ctx, db.session(), &db.scans, pgx.RowToStructByPos[NodeStatus], `
		SELECT id, name, joined, expires - clock_timestamp(), coalesce(sessions, 0)
		FROM nodes LEFT JOIN (SELECT node, count(*) sessions FROM set_rows WHERE kind = $1 GROUP BY node) s ON node = id
		ORDER BY id`, int16(cluster.Sessions))
	if err != nil {
		return nil, err
	}
	return status, nil
}
