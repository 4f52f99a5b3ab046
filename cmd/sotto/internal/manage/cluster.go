package manage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/internal/statelock"
)

// ClusterOptions holds the arguments of sotto cluster.
type ClusterOptions struct {
	Report
	Cluster serve.Cluster
	Dir     string // to import
}

// ClusterStatus prints the nodes of a cluster and the size of its inbox.
func ClusterStatus(ctx context.Context, o *ClusterOptions) error {
	o.Cluster.Options.Existing = true
	db, err := o.Cluster.Open(ctx)
	if err != nil {
		return err
	}
	defer db.Close()
	status, err := db.Status(ctx)
	if err == nil {
		status.Messages, status.Bytes, err = poolstore.WithoutFinished(ctx, db.Inbox(), status.Messages, status.Bytes)
	}
	if err != nil {
		return err
	}
	if o.JSON {
		return console.WriteJSON(o.Out, statusJSON(status))
	}
	return printStatus(o.Out, status)
}

func statusJSON(s *postgres.Status) any {
	type node struct {
		ID           int64     `json:"id"`
		Name         string    `json:"name"`
		Joined       time.Time `json:"joined"`
		LeaseSeconds float64   `json:"lease_seconds"`
		Sessions     int       `json:"sessions"`
	}
	nodes := make([]node, len(s.Nodes))
	for i, n := range s.Nodes {
		nodes[i] = node{int64(n.ID), n.Name, n.Joined.UTC(), n.LeaseLeft.Seconds(), n.Sessions}
	}
	return struct {
		Nodes    []node `json:"nodes"`
		Messages int    `json:"messages"`
		Bytes    int64  `json:"bytes"`
	}{nodes, s.Messages, s.Bytes}
}

func printStatus(out io.Writer, s *postgres.Status) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tNAME\tJOINED\tLEASE\tSESSIONS")
	sessions := 0
	for _, n := range s.Nodes {
		lease := "expired"
		if n.LeaseLeft > 0 {
			lease = n.LeaseLeft.Round(100 * time.Millisecond).String()
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%d\n", n.ID, strings.ReplaceAll(console.Printable(n.Name), "\t", `\t`), stamp(n.Joined), lease, n.Sessions)
		sessions += n.Sessions
	}
	fmt.Fprintf(w, "\n%d nodes, %d sessions, %d stored messages of %d bytes\n", len(s.Nodes), sessions, s.Messages, s.Bytes)
	return w.Flush()
}

// ClusterImport copies the store of a stopped relay into a cluster's empty schema.
func ClusterImport(ctx context.Context, o *ClusterOptions) error {
	result, err := importRelay(ctx, o.Dir, &o.Cluster)
	if err != nil {
		return err
	}
	identity := "a copy of " + console.Printable(filepath.Join(o.Dir, "identity"))
	if result.Key == "" {
		identity = "the file that the relay used as --identity"
	}
	text := fmt.Sprintf("%d messages and %d values imported; start each node with %s", result.Messages, result.Values, identity)
	if result.FilesToCopy = serve.LocalFiles(o.Dir); result.FilesToCopy != "" {
		text += "\nstored files were not imported; copy the contents of " + console.Printable(result.FilesToCopy) +
			" into the prefix of a bucket, and start each node with --files s3://BUCKET/PREFIX"
	}
	return o.print(result, text)
}

type importResult struct {
	Messages int    `json:"messages"`
	Values   int    `json:"values"`
	Key      string `json:"key,omitempty"` // empty if the directory has no identity

	FilesToCopy string `json:"files_to_copy,omitempty"` // the directory of stored files, if there are any
}

// importRelay copies the store in a directory of --data, and the public key of its identity.
func importRelay(ctx context.Context, dir string, c *serve.Cluster) (r importResult, err error) {
	store, err := openStore(dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	var source postgres.Source = store
	switch id, err := crypto.LoadSharedIdentity(filepath.Join(dir, "identity"), func(fs.FileMode) {}); {
	case err == nil:
		source, r.Key = sourceWithKey{store, id.Public()}, id.String()
	case !errors.Is(err, fs.ErrNotExist):
		return r, err
	}
	db, err := c.Open(ctx)
	if err != nil {
		return r, err
	}
	defer db.Close()
	r.Messages, r.Values, err = db.Import(ctx, source)
	if err == nil {
		r.Messages, _, err = poolstore.WithoutFinished(ctx, store.Inbox(), r.Messages, 0)
	}
	return r, err
}

// sourceWithKey adds the record of the relay's public key to an import.
type sourceWithKey struct {
	postgres.Source
	key crypto.PublicKey
}

func (s sourceWithKey) Export(ctx context.Context, entry func(*inbox.Entry, bool) error, item func(string, inbox.Item) error) error {
	if err := s.Source.Export(ctx, entry, item); err != nil {
		return err
	}
	return item(statelock.Bucket, inbox.Item{Key: statelock.Key, Value: s.key[:]})
}
