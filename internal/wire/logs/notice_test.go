package logs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	someGroup  = `"group":"ab000000000000000000000000000000"`
	someRoster = `"roster":"cd000000000000000000000000000000"`
	someNotice = `{"t":"roster_changed",` + someGroup + `,` + someRoster + `,"epoch":7}`
)

var someNotices = map[string]Notice{
	someNotice: {Group: Group{0xab}, Roster: [16]byte{0xcd}, Epoch: 7},
	`{"t":"roster_changed",` + someGroup + `}`: {Group: Group{0xab}},
	`{"t":"roster_changed"}`:                   {},
}

func TestNotices(t *testing.T) {
	for text, want := range someNotices {
		assert.Equal(t, text, string(want.Encode()))
		got, err := DecodeNotice([]byte(strings.Replace(text, "}", `,"unknown":[1]}`, 1)))
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}

func TestInvalidNotices(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{`{`, `[`, "JSON object"},
		{`roster_changed`, `presence`, "JSON object"},
		{someGroup + `,`, ``, `"group"`},
		{`"ab`, `"`, `"group"`},
		{`"ab`, `"00`, `"group"`},
		{someRoster + `,`, ``, `"roster"`},
		{`"cd`, `"xy`, `"roster"`},
		{`"cd`, `"00`, `"roster"`},
		{`,"epoch":7`, ``, `"epoch"`},
		{`7`, `0`, `"epoch"`},
		{`7`, `-7`, `"epoch"`},
		{`7`, `7.5`, `"epoch"`},
		{`7`, `"7"`, `"epoch"`},
		{`7`, `4294967296`, `"epoch"`},
	} {
		n, err := DecodeNotice([]byte(strings.Replace(someNotice, c.old, c.new, 1)))
		assert.ErrorContains(t, err, c.want, c)
		assert.Zero(t, n)
	}
}

func FuzzDecodeNotice(f *testing.F) {
	for text := range someNotices {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := DecodeNotice(b)
		if err != nil {
			return
		}
		again, err := DecodeNotice(n.Encode())
		require.NoError(t, err)
		require.Equal(t, n, again)
	})
}
