package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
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

// parseFiles checks the FILE arguments of send and post, and the --name that is given to them.
func parseFiles(paths []string, name string, textIsStdin bool) ([]string, error) {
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
	}
	return paths, nil
}

var errStdinTwice = errors.New("standard input (-) can be sent only once")
