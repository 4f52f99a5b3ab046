//go:build !unix

package mail

import (
	"context"
	"os/exec"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// runWithChildren is cmd.Run, since there are no process groups to signal.
func runWithChildren(_ context.Context, _ *console.Console, cmd *exec.Cmd) error { return cmd.Run() }
