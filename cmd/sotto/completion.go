package main

import (
	"slices"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func completionCommand() *cli.Command {
	shell := func(name, startup, line string) *cli.Command {
		return &cli.Command{
			Name: name, Summary: "print the completion script for " + name,
			Examples: []cli.Example{{Comment: "In " + startup + ":", Line: line}},
			Action:   cli.PrintCompletionScript(name),
		}
	}
	shells := []*cli.Command{
		shell("bash", "~/.bashrc", "source <(sotto completion bash)"),
		shell("zsh", "~/.zshrc, after compinit", "source <(sotto completion zsh)"),
		shell("fish", "~/.config/fish/config.fish", "sotto completion fish | source"),
	}
	return &cli.Command{
		Name:        "completion",
		Summary:     "print a script that makes your shell complete sotto's commands",
		Examples:    slices.Concat(shells[0].Examples, shells[1].Examples, shells[2].Examples),
		Description: "The Tab key then completes commands, flags, their values, contacts and file names.",
		Commands:    shells,
	}
}
