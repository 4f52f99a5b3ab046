package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/input"
)

// This file reads the arguments that can stand for standard input.

func messageFlag() cli.Flag {
	return cli.Verbatim("message", "`TEXT` to send, or - for all of standard input").Alias("m").Once()
}

// messageText returns the text of -m, unless that stands for standard input.
func messageText(cmd *cli.Context) (text string, isStdin bool) {
	if cmd.String("message") == "-" {
		return "", true
	}
	return cmd.String("message"), false
}

// checkTextFlag refuses a value that is not UTF-8, with the same exit code as for standard input.
func checkTextFlag(cmd *cli.Context, name string) error {
	if !input.IsText(cmd.String(name)) {
		return cli.Failure(fmt.Errorf("--%s: %w", name, input.ErrEncoding))
	}
	return nil
}

// parseFiles checks the FILE arguments of send and post, and the --name that is given to them.
func parseFiles(paths []string, name string, textIsStdin bool) ([]string, error) {
	paths, err := expandFiles(paths)
	if err != nil {
		return nil, err
	}
	for i, path := range paths {
		if path == "/dev/stdin" { // opening it fails for a socket, and rewinds a file
			paths[i] = "-"
		}
	}
	switch i := slices.Index(paths, "-"); {
	case i >= 0 && (textIsStdin || slices.Contains(paths[i+1:], "-")):
		return nil, errStdinTwice
	case name != "" && len(paths) != 1:
		return nil, errors.New("--name requires exactly one FILE, or - for standard input")
	case strings.Contains(name, "/") || name == "." || name == "..":
		return nil, fmt.Errorf("--name must be a file name without a directory, not %q", name)
	case !utf8.ValidString(name):
		return nil, fmt.Errorf("--name: %w", input.ErrEncoding)
	}
	return paths, nil
}

// expandFiles expands the patterns among the arguments of a command that also takes text.
func expandFiles(args []string) ([]string, error) {
	paths, err := console.ExpandPatterns(args)
	if err != nil {
		return nil, cmp.Or(misplacedCode(args), fmt.Errorf("%w; the arguments are files, and text goes after -m", err))
	}
	return paths, nil
}

var errStdinTwice = errors.New("standard input (-) can be sent only once")
