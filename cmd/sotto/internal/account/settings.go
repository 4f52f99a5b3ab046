package account

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
)

const settingsFile = "settings"

// Settings are what sotto use has remembered. Each may be zero.
type Settings struct {
	Path     string
	Relay    string            // a URL
	RelayKey *crypto.PublicKey // RelayKey is the key of Relay.
	CA       string            // a file, for Relay
	Ignored  []error           // one for each line that is not a known setting

	Direct    bool  // allow direct paths, at any relay
	DirectErr error // why Direct cannot be read; it concerns only the commands that have --direct
}

var settingNames = []string{"relay", "relay-key", "ca", "direct"}

// ReadSettings reads the user's settings. After an error, they have nothing about a relay.
func ReadSettings(con *console.Console) (Settings, error) {
	f, err := readUserFile(con, settingsFile)
	if err != nil {
		return Settings{}, err
	}
	return parseSettings(f)
}

func parseSettings(f *userFile) (Settings, error) {
	s, values := Settings{Path: f.path}, make(map[string]string)
	s.Direct, s.DirectErr = parseDirect(f)
	for _, line := range f.entries {
		name, value := cutSetting(line.Text)
		if name == "direct" {
			continue
		}
		if name == "token" || name == "header" {
			s.Ignored = append(s.Ignored, fmt.Errorf("%s: tokens and headers are not stored in this file; "+
				"remove the line, and set SOTTO_TOKEN or SOTTO_HEADER, "+
				"or run sotto use URL --save-token", f.at(line)))
			continue
		}
		if !slices.Contains(settingNames, name) {
			s.Ignored = append(s.Ignored, fmt.Errorf("%s: unknown setting; the closest match is %s = VALUE", f.at(line), input.Nearest(name, settingNames)))
			continue
		}
		value = input.Unquote(value)
		err := s.set(name, value)
		if earlier, ok := values[name]; ok && earlier != value {
			err = errors.New(name + " is already set to another value")
		}
		if err != nil {
			return Settings{Direct: s.Direct, DirectErr: s.DirectErr}, fmt.Errorf("%s: %w; correct or remove the line, or run sotto use URL", f.at(line), err)
		}
		values[name] = value
	}
	return s, nil
}

func parseDirect(f *userFile) (direct bool, _ error) {
	seen := false
	for _, line := range f.entries {
		if name, text := cutSetting(line.Text); name == "direct" {
			value, err := input.Bool(input.Unquote(strings.TrimRight(text, separators)))
			if err == nil && seen && value != direct {
				err = errors.New("the opposite of an earlier line")
			}
			if err != nil {
				return false, fmt.Errorf("%s: invalid value for direct, %w; correct the line, or run sotto use --direct or --direct=false", f.at(line), err)
			}
			direct, seen = value, true
		}
	}
	return direct, nil
}

func (s *Settings) set(name, value string) (err error) {
	if value == "" {
		return errors.New(name + " has no value")
	}
	switch name {
	case "relay":
		s.Relay = value
		_, err = ParseRemote(name, value, "")
	case "relay-key":
		s.RelayKey = new(crypto.PublicKey)
		*s.RelayKey, err = ParseKey(value)
	case "ca":
		if s.CA, err = input.Path(value); !filepath.IsAbs(s.CA) {
			s.CA = filepath.Join(filepath.Dir(s.Path), s.CA)
		}
	}
	return err
}

// Source names the remembered relay in messages.
func (s Settings) Source() string { return "the relay setting in " + s.Path }

// Describe reports whether the settings are about r.
func (s Settings) Describe(r *Remote) bool { return s.Relay != "" && r.IsAt(s.Relay) }

// writeSettings replaces the settings that values has, and removes those that are empty there.
func writeSettings(ctx context.Context, con *console.Console, values map[string]string) error {
	return editUserFile(ctx, con, settingsFile, func(f *userFile) error {
		for _, name := range settingNames {
			value, ok := values[name]
			if !ok {
				continue
			}
			var first input.Line
			for _, line := range f.entries {
				if other, _ := cutSetting(line.Text); other == name {
					first = cmp.Or(first, line)
					f.remove(line)
				}
			}
			if value != input.StripComment(value) {
				f.set(first, name, `"`+value+`"`)
			} else if value != "" {
				f.set(first, name, value)
			}
		}
		return nil
	})
}
