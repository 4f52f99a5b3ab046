package main

import (
	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/relay/node"
)

// adminFlags are the flags of serve for sotto admin.
func (p *program) adminFlags() []cli.Flag {
	return []cli.Flag{p.stringFlag("admin", "", "create a Unix socket for sotto admin as this `FILE`; only this user can open it")}
}

// adminOptions holds their values.
type adminOptions struct{ socket string }

func (a *adminOptions) parse(cmd *cli.Command) error {
	a.socket = cmd.String("admin")
	return nil
}

func (a *adminOptions) configure(c *node.Config) { c.AdminSocket = a.socket }
