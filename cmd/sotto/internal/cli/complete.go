package cli

import (
	"cmp"
	"context"
	"embed"
	"fmt"
	"io"
	"slices"
	"strings"
)

// completeArg is the hidden first argument with which the completion scripts call the program. The
// words of the command line follow, without the program's name, up to the one at the cursor. The
// scripts hold no list of commands or flags, so an installed one stays correct after an upgrade.
const completeArg = "__complete"

//go:embed completion.*
var completionScripts embed.FS

// PrintCompletionScript returns the Action that prints the script for bash, zsh or fish.
func PrintCompletionScript(shell string) Action {
	return func(c *Context) (func(context.Context) error, error) {
		if c.Args().Present() {
			return nil, fmt.Errorf("completion %s takes no arguments", shell)
		}
		script, err := completionScripts.ReadFile("completion." + shell)
		return func(context.Context) error {
			_, err := c.Console.Stdout.Write(script)
			return err
		}, err
	}
}

// A completion says what may be typed at the cursor. After --flag=, that is only the value.
type completion struct {
	paths      string   // "files" or "dirs" if the shell should complete a path; otherwise empty
	candidates []string // each is a word, perhaps followed by a tab and a description
	nameFrom   *string  // what has been typed, if it may be the name of a user; otherwise nil
}

// write writes the kind of completion on one line, and then a line for each candidate.
func (c completion) write(w io.Writer) {
	fmt.Fprintln(w, strings.Join(append([]string{cmp.Or(c.paths, "words")}, c.candidates...), "\n"))
}

func (c *completion) offer(typed, word, description string) {
	if strings.HasPrefix(word, typed) {
		c.candidates = append(c.candidates, strings.TrimSuffix(word+"\t"+description, "\t"))
	}
}

// offerNames offers the names that begin with what has been typed, ignoring case.
func (c *completion) offerNames(names []string) {
	typed := strings.ToLower(strings.NewReplacer(`\`, "", `"`, "").Replace(strings.TrimPrefix(*c.nameFrom, "'")))
	for _, name := range names {
		if strings.HasPrefix(strings.ToLower(name), typed) {
			c.candidates = append(c.candidates, name)
		}
	}
}

// complete completes the last of words.
func complete(program *Command, words []string) (c completion) {
	command, flags := program, program.Flags
	var (
		awaitsValue *Flag // the previous word, if that is a flag without its value
		args        int
		onlyArgs    bool // there was a --
	)
	for _, word := range words[:len(words)-1] {
		switch sub := command.subcommand(word); {
		case awaitsValue != nil:
			awaitsValue = nil
		case word == "--":
			onlyArgs = true
		case !onlyArgs && len(word) > 1 && word[0] == '-':
			if f := findFlag(flags, word); f != nil && !f.isSwitch {
				awaitsValue = f
			}
		case sub != nil:
			command, flags = sub, slices.Concat(sub.Flags, flags)
		case word != "help" || len(command.Commands) == 0:
			args++
		}
	}

	typed := words[len(words)-1]
	switch name, value, hasValue := strings.Cut(typed, "="); {
	case awaitsValue != nil:
		return awaitsValue.complete(typed)
	case onlyArgs || !strings.HasPrefix(typed, "-"):
		return command.completeArg(args, typed)
	case hasValue:
		if f := findFlag(flags, name); f != nil {
			return f.complete(value)
		}
		return c
	}
	for _, f := range flags {
		c.offer(typed, "--"+f.Name, f.description())
	}
	c.offer(typed, "--help", "show the help")
	if command.Version != "" {
		c.offer(typed, "--version", "show the version")
	}
	return c
}

// completeArg completes a subcommand, or the argument with the given index.
func (c *Command) completeArg(index int, typed string) (result completion) {
	if index == 0 {
		for _, sub := range c.Commands {
			result.offer(typed, sub.Name, sub.Summary)
		}
	}
	args := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(c.ArgsUsage))
	if last := len(args) - 1; last >= 0 && (index <= last || strings.HasSuffix(args[last], "…")) {
		placeholder := strings.TrimSuffix(args[min(index, last)], "…")
		if result.paths = pathKinds[placeholder]; slices.Contains([]string{"TO", "KEY", "WHO", "NAME"}, placeholder) {
			result.nameFrom = &typed
		}
	}
	return result
}

// pathKinds maps the placeholders of paths to values of completion.paths.
var pathKinds = map[string]string{"FILE": "files", "PATH": "files", "PROGRAM": "files", "ARG": "files", "DIR": "dirs"}

func (f *Flag) complete(typed string) completion {
	c := completion{paths: pathKinds[f.placeholder()]}
	if f.placeholder() == "WHO" {
		c.nameFrom = &typed
	}
	for _, value := range f.choices {
		c.offer(typed, value, "")
	}
	return c
}

func (c *Command) subcommand(name string) *Command {
	for _, sub := range c.Commands {
		if sub.Name == name || slices.Contains(sub.Aliases, name) {
			return sub
		}
	}
	return nil
}

// findFlag returns the flag that a word such as --name or -m stands for, or nil.
func findFlag(flags []Flag, word string) *Flag {
	name := strings.TrimLeft(word, "-")
	for i, f := range flags {
		if f.Name == name || f.alias == name && name != "" {
			return &flags[i]
		}
	}
	return nil
}
