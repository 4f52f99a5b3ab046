package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/cluster/nats"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
)

// databaseFlags returns the flags that name a cluster, for all commands that use one.
func (p *program) databaseFlags() []cli.Flag {
	return []cli.Flag{
		p.stringFlag("cluster", "", "`URL` of the cluster's database, as postgres://USER:PASSWORD@HOST/DATABASE"),
		p.stringFlag("cluster-schema", "sotto", "`NAME` of the cluster's schema in that database"),
	}
}

// memberFlags returns the flags that only a node needs.
func (p *program) memberFlags() []cli.Flag {
	maxBytes := newOption(p, "cluster-max-bytes", 16<<30, "approximate `SIZE` of all stored messages at which the cluster refuses more", parseText(input.Size))
	maxBytes.DefaultText = "16GiB"
	return []cli.Flag{
		p.stringFlag("cluster-nats", "", "`URL` of a NATS server that carries live traffic between the nodes (default: the database carries it)"),
		p.stringFlag("cluster-node", "", "`NAME` of this node in logs and in sotto cluster status (default: the host name)"),
		p.durationFlag("cluster-lease", 10*time.Second, "`TIME` after which the other nodes evict a silent one; at least 1s"),
		maxBytes,
	}
}

// clustering is what a command was asked to do about a cluster. The URLs may contain passwords.
type clustering struct {
	url     string // empty: there is no cluster
	natsURL string // empty: none
	options postgres.Options
}

// parseDatabase reads the databaseFlags.
func parseDatabase(cmd *cli.Command) clustering {
	return clustering{url: cmd.String("cluster"), options: postgres.Options{Schema: cmd.String("cluster-schema")}}
}

func (c *clustering) open(ctx context.Context) (*postgres.DB, error) {
	db, err := postgres.Open(ctx, c.url, &c.options)
	if err != nil {
		return nil, fmt.Errorf("--cluster: %w", err)
	}
	return db, nil
}

// parseCluster reads the cluster flags of serve. It runs after parseDialects.
func (s *service) parseCluster(cmd *cli.Command) error {
	c := &s.cluster
	*c = parseDatabase(cmd)
	if c.url == "" {
		if name := firstSet(cmd, append(s.p.databaseFlags(), s.p.memberFlags()...)); name != "" {
			return fmt.Errorf("--%s requires --cluster URL", name)
		}
		return nil
	}
	c.natsURL, c.options.NodeName, c.options.Logger = cmd.String("cluster-nats"), cmd.String("cluster-node"), s.log
	c.options.Lease, c.options.MaxBytes = cmd.Duration("cluster-lease"), cmd.Int64("cluster-max-bytes")
	s.meshing = meshing{} // a preset's mesh is only a default
	switch meshFlag := firstSet(cmd, s.p.meshFlags()); {
	case s.data != "":
		return errors.New("--cluster cannot be combined with --data; move a relay's data into the cluster with sotto cluster import DIR")
	case meshFlag != "":
		return fmt.Errorf("--cluster cannot be combined with --%s, because a cluster cannot be part of a mesh", meshFlag)
	case s.limits.storeBytes > 0 || s.limits.storeMessages > 0 || s.limits.storeReserve > 0:
		return errors.New("--limit store-bytes, store-messages and store-reserve-bytes do not apply to a cluster; use --cluster-max-bytes")
	case c.options.Lease < time.Second:
		return errors.New("--cluster-lease must be at least 1s")
	case c.options.MaxBytes <= 0:
		return errors.New("--cluster-max-bytes must be greater than 0")
	case s.identity == "":
		return errors.New("--cluster requires --identity FILE; " + sharedIdentityAdvice)
	}
	if _, err := os.Stat(s.identity); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--cluster requires an existing --identity file, but there is no %s; %s", s.identity, sharedIdentityAdvice)
	}
	return nil
}

const sharedIdentityAdvice = "create one with sotto id --identity FILE, or take DIR/identity of an imported relay, and copy it to every node"

// firstSet returns the name of the first of the flags that was given a value other than "" or false.
func firstSet(cmd *cli.Command, flags []cli.Flag) string {
	for _, f := range flags {
		name := f.Names()[0]
		if value := cmd.Value(name); cmd.IsSet(name) && value != "" && value != false {
			return name
		}
	}
	return ""
}

// holdCluster connects to the cluster's database and NATS server, if there are any.
func (s *service) holdCluster(ctx context.Context, h *holdings, id *crypto.Identity) error {
	if s.cluster.url == "" {
		return nil
	}
	db, err := s.cluster.open(ctx)
	if err != nil {
		return err
	}
	h.database, h.cluster, h.close = db, db, append(h.close, db.Close)
	if s.cluster.natsURL == "" {
		return nil
	}
	carrier, err := nats.Wrap(db, s.cluster.natsURL, id, &nats.Options{Logger: s.log})
	if err != nil {
		return fmt.Errorf("--cluster-nats: %w", err)
	}
	h.carrier, h.cluster, h.close = carrier, carrier, append(h.close, carrier.Close)
	return nil
}
