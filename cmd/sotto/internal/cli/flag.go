package cli

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	urfave "github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/internal/input"
)

// A Flag describes a flag. The functions below create one, and its methods return a modified copy.
//
// The word in backquotes in a usage text is the placeholder for the value. It also decides how the
// value is read: FILE and DIR are paths, POLICY, LEVEL, FORMAT and RECEIPT are keywords in either
// case, and a SIZE may have a unit.
type Flag struct {
	Name string

	alias, usage, defaultText string
	group                     string // the heading in the help; empty for the common flags
	choices                   []string
	isSwitch, isList          bool
	isConfig                  bool
	once, merges, noEnv       bool
	keepsEmpty                bool // an empty variable is a value, although this is a list
	ignoresEnv                func(c *Context, value string) bool
	holdsData                 func(path string) bool // nil: the path exists
	companion, secretAdvice   string

	bind func(*Context, Flag) urfave.Flag
}

// define returns a flag of type T. parser is called once per run, so its result may collect values.
func define[T any](name string, value T, usage string, parser func(*Context, Flag) func(Setting) (T, error)) Flag {
	kind := reflect.TypeFor[T]().Kind()
	f := Flag{Name: name, usage: usage, isSwitch: kind == reflect.Bool, isList: kind == reflect.Slice}
	if !f.isSwitch && !reflect.ValueOf(value).IsZero() {
		f.defaultText = optionValue[T]{}.ToString(value)
	}
	f.bind = func(c *Context, f Flag) urfave.Flag { return newOption(c, f, value, parser(c, f)) }
	return f
}

// Parsed returns a flag whose text, without quotes and comments, is read by parse.
func Parsed[T any](name string, value T, usage string, parse func(string) (T, error)) Flag {
	return define(name, value, usage, func(*Context, Flag) func(Setting) (T, error) {
		return func(s Setting) (value T, err error) {
			text, err := s.Text()
			if err != nil {
				return value, err
			}
			return parse(text)
		}
	})
}

// String returns a flag for a path, a keyword or plain text.
func String(name, value, usage string) Flag { return define(name, value, usage, stringParser) }

func stringParser(c *Context, f Flag) func(Setting) (string, error) {
	switch f.placeholder() {
	case "FILE", "DIR":
		return func(s Setting) (string, error) { return c.resolvePath(f, s) }
	case "POLICY", "LEVEL", "FORMAT", "RECEIPT":
		return func(s Setting) (string, error) {
			text, err := s.Text()
			return input.Word(text), err
		}
	}
	return Setting.Text
}

// PersonName is like String, but leaves it to the command to remove quotes and space, because a name may end in an
// invisible character.
func PersonName(name, usage string) Flag {
	return define(name, "", usage, func(*Context, Flag) func(Setting) (string, error) {
		return func(s Setting) (string, error) {
			text, err := s.Text()
			if text != "" && text == input.Unquote(s.Literal) { // there is no comment
				return s.Literal, nil
			}
			return text, err
		}
	})
}

// Verbatim returns a flag for content, in which quotes, spaces and # have no special meaning.
func Verbatim(name, usage string) Flag {
	return define(name, "", usage, func(*Context, Flag) func(Setting) (string, error) {
		return func(s Setting) (string, error) { return s.Literal, nil }
	})
}

// Secret returns a flag whose value is an unchecked Setting. The command checks it, because the
// library would quote a rejected value in its error.
func Secret(name, usage string) Flag {
	return define(name, Setting{}, usage, func(*Context, Flag) func(Setting) (Setting, error) {
		return func(s Setting) (Setting, error) { return s, nil }
	})
}

// Secrets is like Secret, but collects its values in a []Setting.
func Secrets(name, usage string) Flag {
	return define(name, nil, usage, func(*Context, Flag) func(Setting) ([]Setting, error) {
		var all []Setting
		return func(s Setting) ([]Setting, error) {
			all = append(all, s)
			return all, nil
		}
	})
}

// Repeatable is like String, but collects its values. Unlike List, it does not split them at commas.
// An empty value sets the flag, and adds nothing.
func Repeatable(name, usage string) Flag {
	f := define(name, nil, usage+"; may be repeated", func(c *Context, f Flag) func(Setting) ([]string, error) {
		var all []string
		parse := stringParser(c, f)
		return func(s Setting) ([]string, error) {
			value, err := parse(s)
			if value != "" && !slices.Contains(all, value) {
				all = append(all, value)
			}
			return all, err
		}
	})
	f.keepsEmpty = true
	return f
}

// List returns a flag that collects comma-separated items.
func List(name string, value []string, usage string) Flag {
	return define(name, value, usage, func(c *Context, f Flag) func(Setting) ([]string, error) {
		var all []string
		return func(s Setting) ([]string, error) {
			items, err := s.list()
			for _, item := range items {
				if f.placeholder() == "NAME=VALUE" {
					c.warnIfReassigned(name, all, item)
				}
				all = append(all, item)
			}
			return all, err
		}
	})
}

// warnIfReassigned warns if item, a NAME=VALUE of a list, overrides an earlier one.
func (c *Context) warnIfReassigned(flag string, earlier []string, item string) {
	name := func(item string) string { return input.Word(strings.Split(item, "=")[0]) }
	if slices.ContainsFunc(earlier, func(other string) bool { return name(other) == name(item) && other != item }) {
		c.warnOfRepetition(flag + " " + name(item))
	}
}

// Int returns a flag for a whole number.
func Int(name string, value int, usage string) Flag {
	parse := input.Int
	if strings.Contains(usage, "`SIZE`") {
		parse = input.Size
	}
	return Parsed(name, value, usage, func(text string) (int, error) {
		n, err := parse(text)
		if int64(int(n)) != n {
			err = errors.New("the value is too large")
		}
		return int(n), err
	})
}

// Bool returns a switch that is off by default.
func Bool(name, usage string) Flag { return Parsed(name, false, usage, parseBool) }

// BoolOn returns a switch that is on by default.
func BoolOn(name, usage string) Flag { return Parsed(name, true, usage, parseBool) }

func parseBool(text string) (bool, error) { return input.Bool(cmp.Or(text, "false")) }

// Duration returns a flag for a time such as 90s or 7d.
func Duration(name string, value time.Duration, usage string) Flag {
	f := Parsed(name, value, usage, input.Duration)
	if value != 0 {
		f.defaultText = input.FormatDuration(value)
	}
	return f
}

// Config returns the flag that names the configuration file for the other flags of its command.
func Config(name, usage string) Flag {
	f := String(name, "", usage).Once()
	f.isConfig = true
	return f
}

// Alias adds a second name.
func (f Flag) Alias(name string) Flag { f.alias = name; return f }

// DefaultText sets how the help shows the default.
func (f Flag) DefaultText(text string) Flag { f.defaultText = text; return f }

// Choices sets the values that shell completion offers.
func (f Flag) Choices(values ...string) Flag { f.choices = values; return f }

// Rare moves the flag to the end of the help.
func (f Flag) Rare() Flag { f.group = RareFlags; return f }

// FlagGroup puts flags under a heading in the help.
func FlagGroup(heading string, flags ...Flag) []Flag {
	for i := range flags {
		flags[i].group = heading
	}
	return flags
}

// Once makes it an error to repeat the flag with another value. Normally the last value applies, with
// a warning, so that a script or an image can set defaults. Once is for flags where dropping a value
// would lose a message or a restriction.
func (f Flag) Once() Flag { f.once = true; return f }

// Merged makes a list take the values of all sources, instead of only the first that has any.
func (f Flag) Merged() Flag { f.merges = true; return f }

// NoEnv restricts the flag to the command line.
func (f Flag) NoEnv() Flag { f.noEnv = true; return f }

// IgnoreEnvIf makes the flag ignore its variable if ignore returns true. Variables are exported for
// several commands at once, so a value that the command has no use for is not even checked.
func (f Flag) IgnoreEnvIf(ignore func(c *Context, value string) bool) Flag {
	earlier := f.ignoresEnv
	f.ignoresEnv = func(c *Context, value string) bool { return ignore(c, value) || earlier != nil && earlier(c, value) }
	return f
}

// IgnoreEnvWith makes the flag ignore its variable if one of the others is on the command line.
func (f Flag) IgnoreEnvWith(others ...string) Flag {
	return f.IgnoreEnvIf(func(c *Context, _ string) bool { return slices.ContainsFunc(others, c.Given) })
}

// HoldsData sets how to tell that a path is already in use; see resolvePath.
func (f Flag) HoldsData(holds func(path string) bool) Flag { f.holdsData = holds; return f }

// Companion names the suffix of a directory that must stay next to the flag's file.
func (f Flag) Companion(suffix string) Flag { f.companion = suffix; return f }

// SecretAdvice adds an alternative to the error for a secret that is given in place of the flag's path.
func (f Flag) SecretAdvice(text string) Flag { f.secretAdvice = ", or " + text; return f }

func (f Flag) placeholder() string {
	_, rest, _ := strings.Cut(f.usage, "`")
	placeholder, _, _ := strings.Cut(rest, "`")
	return placeholder
}

// Variable returns the name of a flag's environment variable.
func Variable(flag string) string {
	return "SOTTO_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func envSetting(flag, text string) Setting {
	return Setting{Literal: text, Origin: "environment variable " + Variable(flag)}
}

// FromEnv returns the text of a flag's variable, even if the flag overrides it or the command has no
// such flag. It returns "" for an invalid value.
func (c *Context) FromEnv(flag string) string {
	value, _ := c.Console.LookupEnv(Variable(flag))
	text, _ := envSetting(flag, value).Text()
	return text
}

// FirstSet returns the name of the first of the flags that was given a value other than "" or false.
func (c *Context) FirstSet(flags ...Flag) string {
	for _, f := range flags {
		if value := c.Value(f.Name); c.IsSet(f.Name) && value != "" && value != false {
			return f.Name
		}
	}
	return ""
}
