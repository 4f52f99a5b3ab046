package cli

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"unicode/utf8"

	urfave "github.com/urfave/cli/v3"
)

const (
	helpWidth    = 80
	maxTermWidth = 22 // a longer flag or command gets a line of its own

	commandKey = "command" // in the library's Metadata, for the *Command
)

// RareFlags is the heading of the flags that the help lists last.
const RareFlags = "Rarely needed flags"

func init() {
	// The library's per-command templates are ignored for commands that have subcommands.
	urfave.HelpPrinter = func(_ io.Writer, _ string, cmd any) { printHelp(cmd.(*urfave.Command)) }
}

func printHelp(cmd *urfave.Command) {
	var flags []Flag
	for _, level := range cmd.Lineage() { // from cmd up to the program
		flags = append(flags, level.Metadata[commandKey].(*Command).Flags...)
	}
	_, _ = io.WriteString(cmd.Root().Writer, helpText(cmd.FullName(), cmd.Metadata[commandKey].(*Command), flags))
}

// helpText returns the help of a command, whose flags include the inherited ones.
func helpText(fullName string, c *Command, flags []Flag) string {
	var b strings.Builder
	b.WriteString(wrap(fullName+" - "+c.Summary, "", ""))
	b.WriteString("\nExamples:\n")
	for _, e := range c.Examples {
		line := e.Line
		if runtime.GOOS == "windows" { // where a backslash does not continue a line
			line = strings.ReplaceAll(line, "\\\n    ", "")
		}
		fmt.Fprintf(&b, "%s  %s\n", wrap(e.Comment, "  # ", "  # "), line)
	}

	usage := fullName
	if len(c.Commands) > 0 {
		usage += " COMMAND"
	}
	if len(flags) > 0 {
		usage += " [flags]"
	}
	fmt.Fprintf(&b, "\nUsage: %s\n", strings.TrimSpace(usage+" "+c.ArgsUsage))
	if c.Description != "" {
		b.WriteString("\n" + rewrap(c.Description))
	}

	var rows []helpRow
	for _, sub := range c.Commands {
		rows = append(rows, helpRow{cmp.Or(sub.Group, "Commands"), strings.Join(append([]string{sub.Name}, sub.Aliases...), ", "), sub.Summary})
	}
	writeTable(&b, rows)
	writeTable(&b, flagRows(flags))

	if i := slices.IndexFunc(flags, func(f Flag) bool { return !f.noEnv }); i >= 0 {
		name := flags[i].Name
		b.WriteString("\n" + wrap(fmt.Sprintf("Flags can also be set in the environment: --%s is %s, and so on.", name, Variable(name)), "", ""))
	}
	if len(c.Commands) > 0 {
		b.WriteString("\n" + wrap("Run "+fullName+" COMMAND --help for a command's examples and flags.", "", ""))
	}
	return b.String()
}

// A helpRow describes a command or a flag.
type helpRow struct{ heading, term, text string }

// flagRows returns the rows for flags, with the rare ones last.
func flagRows(flags []Flag) []helpRow {
	var common, rare []helpRow
	for _, f := range flags {
		row := helpRow{cmp.Or(f.group, "Flags"), "--" + f.Name, f.description()}
		if f.alias != "" {
			row.term = "-" + f.alias + ", " + row.term
		}
		if !f.isSwitch {
			row.term += " " + f.placeholder()
		}
		if f.defaultText != "" {
			row.text += " (default: " + f.defaultText + ")"
		}
		if f.noEnv {
			row.text += "; not read from the environment"
		}
		if f.group == RareFlags {
			rare = append(rare, row)
		} else {
			common = append(common, row)
		}
	}
	return append(common, rare...)
}

func (f Flag) description() string { return strings.ReplaceAll(f.usage, "`", "") }

// writeTable writes rows in two columns, with a heading wherever that changes.
func writeTable(b *strings.Builder, rows []helpRow) {
	width := 0
	for _, r := range rows {
		if len(r.term) <= maxTermWidth {
			width = max(width, len(r.term))
		}
	}
	indent := strings.Repeat(" ", width+4)
	for i, r := range rows {
		if i == 0 || r.heading != rows[i-1].heading {
			fmt.Fprintf(b, "\n%s:\n", r.heading)
		}
		first := fmt.Sprintf("  %-*s  ", width, r.term)
		if len(r.term) > width {
			first = "  " + r.term + "\n" + indent
		}
		b.WriteString(wrap(r.text, first, indent))
	}
}

// unindentedLines matches a run of lines that rewrap treats as one paragraph.
var unindentedLines = regexp.MustCompile(`(?m)(^\S.*\n)+`)

// rewrap fits the paragraphs of text to the help's width, and leaves indented lines as they are.
func rewrap(text string) string {
	return unindentedLines.ReplaceAllStringFunc(text+"\n", func(paragraph string) string { return wrap(paragraph, "", "") })
}

// wrap breaks text into lines. The first starts with first, and the others with indent, which is as wide.
func wrap(text, first, indent string) string {
	out, column := first, len(indent)
	for i, word := range strings.Fields(text) {
		width := utf8.RuneCountInString(word)
		if i > 0 && column+1+width > helpWidth {
			out, column = out+"\n"+indent, len(indent)
		} else if i > 0 {
			out, column = out+" ", column+1
		}
		out, column = out+word, column+width
	}
	return out + "\n"
}
