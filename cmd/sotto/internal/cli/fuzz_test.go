//go:build long || medium

package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func FuzzSettings(f *testing.F) {
	f.Add("data = \"a\" # b\n--demo\nlimit = [a=1,000, 'b']")
	c := config{flags: []Flag{String("data", "", "`DIR`"), Bool("demo", ""), List("limit", nil, "`NAME=VALUE`")}}
	f.Fuzz(func(t *testing.T, text string) {
		values, _ := c.parse([]byte(text))
		for _, lines := range values {
			items, _ := lines[0].list()
			require.NotContains(t, items, "")
			if value, err := lines[0].Text(); err == nil && value != "true" {
				require.NotEmpty(t, value)
				require.Contains(t, text, value)
			}
		}
	})
}

func FuzzComplete(f *testing.F) {
	f.Add("sub --level=d")
	f.Add("sub -- - --level")
	program := &Command{Commands: []*Command{{
		Name: "sub", ArgsUsage: "DIR [FILE…]", Flags: []Flag{String("level", "", "`LEVEL`").Choices("debug"), Bool("on", "").Alias("o")},
	}}}
	f.Fuzz(func(t *testing.T, line string) {
		words := strings.Split(line, " ")
		typed := words[len(words)-1]
		typed = typed[strings.Index(typed, "=")+1:]
		for _, candidate := range complete(program, words).candidates {
			require.True(t, strings.HasPrefix(candidate, typed), candidate)
		}
	})
}
