package main

import (
	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/relay/node"
)

// adminFlags are the flags of serve for sotto admin.
func (p *program) adminFlags() []cli.Flag { return nil }

// adminOptions holds their values.
type adminOptions struct{}

func (a *adminOptions) parse(*cli.Command) error { return nil }

func (a *adminOptions) configure(*node.Config) {}
