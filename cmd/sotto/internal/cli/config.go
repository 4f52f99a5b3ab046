package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/internal/input"
)

// A config holds the values in the file of --config, whose syntax is in docs/reference/spellings.md. The file
// is read when the first value is looked up, which is after --config has been parsed.
type config struct {
	path  string // empty: none
	flags []Flag

	once   sync.Once
	values map[string][]Setting
	blank  bool // the file does not even have comments
	err    error
}

// maxConfig is the largest size of the file, in bytes.
const maxConfig = 1 << 20

// load reads the file once. The error is a failure if the file is unreadable, and wrong usage if it is invalid.
func (c *config) load() error {
	c.once.Do(func() {
		if c.path == "" {
			return
		}
		switch text, err := input.ReadFile(c.path, maxConfig); {
		case errors.Is(err, input.ErrEncoding):
			c.err = err
		case err != nil:
			c.err = failure{fmt.Errorf("--config: %w", err)}
		default:
			c.blank = input.Trim(text) == ""
			c.values, c.err = c.parse([]byte(text))
		}
	})
	return c.err
}

func (c *config) parse(text []byte) (map[string][]Setting, error) {
	values := make(map[string][]Setting)
	for line := range input.Lines(string(text)) {
		if strings.HasPrefix(line.Text, ";") || strings.HasPrefix(line.Text, "//") {
			continue
		}
		origin := fmt.Sprintf("%s:%d", c.path, line.Number)
		flag, value, err := c.parseLine(line)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", origin, err)
		}
		name := flag.Name
		if !flag.isList && values[name] != nil {
			return nil, fmt.Errorf("%s: %s is already set at %s; remove one of the lines", origin, name, values[name][0].Origin)
		}
		values[name] = append(values[name], Setting{Literal: value, Origin: origin, inFile: true})
	}
	return values, nil
}

// settingName matches what an error may quote as a mistyped name. A stray secret in base64 also ends with "=".
var settingName = regexp.MustCompile(`^(.{0,20}|\D{0,30})$`)

// parseLine returns the flag that a line sets and the value as it is written.
func (c *config) parseLine(line input.Line) (Flag, string, error) {
	name, _, hasValue := strings.Cut(line.Text, "=")
	name = input.Word(strings.TrimPrefix(name, "export "))
	name = strings.TrimPrefix(strings.TrimLeft(name, "-"), "sotto-")
	_, value, _ := strings.Cut(line.Raw, "=")
	value = strings.TrimSpace(value)
	i := slices.IndexFunc(c.flags, func(f Flag) bool { return f.Name == name })
	switch {
	case name == "config" || name == "help-limits":
		return Flag{}, "", fmt.Errorf("%s belongs on the command line", name)
	case i < 0 && strings.HasPrefix(name, "["):
		return Flag{}, "", errors.New("sections are not supported; remove this line")
	case i < 0 && (!hasValue || strings.Contains(name, ":") || !settingName.MatchString(name)):
		return Flag{}, "", errors.New("expected NAME = VALUE, or a comment that starts with #")
	case i < 0:
		return Flag{}, "", fmt.Errorf("unknown setting %q; the closest match is %s", name, input.Nearest(name, c.names()))
	}
	if c.flags[i].isSwitch && !hasValue {
		return c.flags[i], "true", nil
	}
	if !hasValue || value == "" {
		return Flag{}, "", fmt.Errorf("%s has no value; write %[1]s = VALUE or remove the line", name)
	}
	return c.flags[i], value, nil
}

// names returns the flags that the file may set.
func (c *config) names() []string {
	var names []string
	for _, f := range c.flags {
		if name := f.Name; name != "config" && name != "help-limits" {
			names = append(names, name)
		}
	}
	return names
}

// lookup returns a Setting for each line that names a flag. ConfigError reports a bad file.
func (c *config) lookup(flag string) []Setting {
	if c.load() != nil {
		return nil
	}
	return c.values[flag]
}

// ConfigError returns the error of reading the configuration file. A command that has one must call it.
func (c *Context) ConfigError() error { return c.config.load() }

// ConfigIsBlank reports whether there is a configuration file without so much as a comment.
func (c *Context) ConfigIsBlank() bool { return c.config.blank }
