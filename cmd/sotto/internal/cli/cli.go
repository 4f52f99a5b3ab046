// Package cli parses the program's command line. Commands and flags are described by tables, from
// which the help and shell completion are generated too. A flag's value comes from the command line,
// the environment or a configuration file, in that order of precedence.
//
// The package knows nothing of what the commands do.
package cli

import (
	"context"
	"errors"
	"slices"

	urfave "github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// The exit codes, besides 0.
const (
	ExitFailed     = 1
	ExitUsage      = 2
	ExitIncomplete = 3 // a transfer has left something out
)

// A Command describes the program or one of its commands. It holds no state of a run.
type Command struct {
	Name        string
	Aliases     []string
	Summary     string    // one line, for lists of commands
	ArgsUsage   string    // the arguments, such as "TO [FILE…]"
	Examples    []Example // the help starts with these
	Description string    // the help rewraps it, except for indented lines
	Group       string    // the heading under which the parent's help lists it; see CommandGroup
	Version     string    // only of the program

	Names     func(*console.Console) []string // only of the program; completes the placeholders of users
	Protect   func(args []string) []string    // only of the program; changes arguments that would be taken for flags
	NoCommand func(args []string) error       // may explain arguments that name no subcommand; otherwise it returns nil

	Flags    []Flag // subcommands inherit them
	Commands []*Command
	Action   Action // if there are subcommands, it may be nil, and runs when none is named
}

// An Example is a line for a shell, and what it does.
type Example struct{ Comment, Line string }

// CommandGroup puts commands under a heading in the help.
func CommandGroup(heading string, commands ...*Command) []*Command {
	for _, c := range commands {
		c.Group = heading
	}
	return commands
}

// An Action checks the flags and arguments of a command, and returns the function that does its
// work. Its own error means wrong usage, and that of the function a failure.
type Action func(*Context) (run func(context.Context) error, err error)

// Do returns the Action that passes the options that parse returns to run.
func Do[Options any](parse func(*Context) (Options, error), run func(context.Context, Options) error) Action {
	return func(c *Context) (func(context.Context) error, error) {
		options, err := parse(c)
		return func(ctx context.Context) error { return run(ctx, options) }, err
	}
}

// A Context is a parsed command line. The embedded command has its arguments and flag values.
type Context struct {
	*urfave.Command
	Console *console.Console
	Action  Action // of the command that was named

	config   config
	given    map[string]bool // the flags on the command line
	warnings []string        // about flags, until the command starts

	files     []string // the values of the flags that name files
	misplaced error    // about a secret in place of a path; if the flag returned it, the library would quote the value
}

// Given reports whether a flag is on the command line. IsSet also counts the other sources.
func (c *Context) Given(flag string) bool { return c.given[flag] }

// Run runs the command that args name, and returns the exit code. args[0] is the program's name.
func Run(ctx context.Context, program *Command, con *console.Console, args []string) int {
	if len(args) > 2 && args[1] == completeArg {
		c := complete(program, args[2:])
		if c.nameFrom != nil && program.Names != nil {
			c.offerNames(program.Names(con))
		}
		c.write(con.Stdout)
		return 0
	}
	c, err := Parse(ctx, program, con, args)
	if c != nil {
		err = c.run(ctx)
	}
	switch {
	case err == nil:
		return 0
	case errors.Is(err, console.ErrOutputClosed):
		return ExitFailed
	}
	text := err.Error()
	if c != nil {
		text = c.hideFileNames(explainSwitch(c.Command, args, err).Error())
	}
	con.Warnf("%s", con.Redact(text, args))
	switch {
	case errors.Is(err, console.ErrIncomplete):
		return ExitIncomplete
	case errors.As(err, new(failure)):
		return ExitFailed
	}
	return ExitUsage
}

func (c *Context) run(ctx context.Context) error {
	work, err := c.Action(c)
	switch {
	case errors.As(err, new(failure)):
		return err
	case err != nil:
		return explainUsage(c.Command, err)
	}
	switch err := work(ctx); {
	case err == nil:
		return nil
	case errors.As(err, new(usageError)):
		return explainUsage(c.Command, err)
	default:
		return failure{err}
	}
}

// Failure marks an error of an Action as one that is not due to wrong usage.
func Failure(err error) error { return failure{err} }

// A failure is an error that is not due to wrong usage.
type failure struct{ error }

func (f failure) Unwrap() error { return f.error }

type usageError struct{ error }

// Usage marks err as wrong usage that a command could find only while it was running.
func Usage(err error) error { return usageError{err} }

// Parse parses args, and prints any warnings about them. The Context is nil after an error, and if
// args ask for the help or the version, which Parse prints.
func Parse(ctx context.Context, program *Command, con *console.Console, args []string) (*Context, error) {
	c := &Context{Console: con, given: make(map[string]bool)}
	root := c.bind(program)
	root.Version, root.Writer, root.ErrWriter, root.HideHelpCommand = program.Version, con.Stdout, con.Stderr, true
	root.Before, root.CommandNotFound = nil, nil
	root.ExitErrHandler = func(context.Context, *urfave.Command, error) {} // Run decides
	if program.Protect != nil {
		args = program.Protect(args)
	}
	if err := root.Run(ctx, args); err != nil || c.Command == nil {
		return nil, err
	}
	if c.misplaced != nil {
		return nil, explainUsage(c.Command, c.misplaced)
	}
	return c, nil
}

// bind returns the library's form of a command, whose flags keep their state in c.
func (c *Context) bind(command *Command) *urfave.Command {
	bound := &urfave.Command{
		Name: command.Name, Aliases: command.Aliases, ArgsUsage: command.ArgsUsage,
		Metadata: map[string]any{commandKey: command},
		Before:   c.printWarnings, Action: runGroup, CommandNotFound: helpAnyway,
		OnUsageError: func(_ context.Context, cmd *urfave.Command, err error, _ bool) error { return explainUsage(cmd, err) },
	}
	for _, f := range command.Flags {
		if f.isConfig { // first, so that the file is known when the other flags look for their values
			bound.Flags, c.config.flags = slices.Insert(bound.Flags, 0, f.bind(c, f)), command.Flags
		} else {
			bound.Flags = append(bound.Flags, f.bind(c, f))
		}
	}
	for _, sub := range command.Commands {
		bound.Commands = append(bound.Commands, c.bind(sub))
	}
	if command.Action != nil {
		bound.Action = func(ctx context.Context, cmd *urfave.Command) error {
			if len(command.Commands) > 0 && cmd.Args().Present() {
				return runGroup(ctx, cmd)
			}
			c.Command, c.Action = cmd, command.Action
			return nil
		}
	}
	return bound
}

// printWarnings prints the warnings about flags, to the log if the command has one.
func (c *Context) printWarnings(ctx context.Context, cmd *urfave.Command) (context.Context, error) {
	for _, warning := range c.warnings {
		if log, err := console.NewLogger(c.Console.Stderr, "warn", cmd.String("log-format")); err == nil {
			log.Warn(warning)
		} else {
			c.Console.Warnf("warning: %s", warning)
		}
	}
	c.warnings = nil
	return ctx, nil
}
