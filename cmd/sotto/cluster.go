package main

import (
	"errors"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/manage"
)

func clusterCommand() *cli.Command {
	flags := append(databaseFlags(), cli.Bool("json", "print JSON"))
	return &cli.Command{
		Name:    "cluster",
		Summary: "inspect a cluster, or move a relay's data into one",
		Examples: []cli.Example{
			{Comment: "List the nodes of a cluster.", Line: "sotto cluster status --cluster postgres://sotto@localhost/sotto"},
		},
		Description: "A cluster is several sotto serve --cluster processes that share a PostgreSQL database.\n" +
			"These commands connect to that database. For stored messages, see sotto inbox.",
		Commands: []*cli.Command{{
			Name: "status", Summary: "list the nodes, their sessions and the size of the inbox",
			Examples: []cli.Example{
				{Comment: "List the nodes of a cluster.", Line: "sotto cluster status --cluster postgres://sotto@localhost/sotto"},
			},
			Flags: flags, Action: cli.Do(parseCluster, manage.ClusterStatus),
		}, {
			Name: "import", Summary: "copy the store of a stopped relay into an empty schema", ArgsUsage: "DIR",
			Examples: []cli.Example{
				{Comment: "Copy a single relay's data into a new cluster.", Line: "sotto cluster import relay-data --cluster postgres://sotto@localhost/sotto"},
			},
			Description: "DIR is the directory given to serve --data. It stays usable. The import is a single\n" +
				"transaction. Afterwards, start each node with a copy of DIR/identity.",
			Flags: flags, Action: cli.Do(parseCluster, manage.ClusterImport),
		}},
	}
}

func parseCluster(cmd *cli.Context) (*manage.ClusterOptions, error) {
	o := &manage.ClusterOptions{Report: parseReport(cmd), Cluster: parseDatabase(cmd)}
	switch {
	case cmd.Name == "status" && cmd.NArg() > 0:
		return nil, errors.New("cluster status takes no arguments; give the URL with --cluster")
	case cmd.Name == "import" && cmd.NArg() != 1:
		return nil, errors.New("cluster import requires DIR")
	case o.Cluster.URL == "":
		return nil, errors.New("--cluster URL is required")
	case cmd.Name == "import":
		dir, err := console.ExpandPattern(cmd.Args().First())
		if err != nil {
			return nil, err
		}
		o.Dir = console.ArgumentPath(dir)
	}
	return o, nil
}
