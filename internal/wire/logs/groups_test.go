package logs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

var someRows = []GroupRow{
	{Owner: [32]byte{0xab}, ID: [16]byte{2}, Roster: [16]byte{3}, Used: true},
	{Owner: [32]byte{4}, Rank: 7},
	{Owner: [32]byte{5}, Left: true},
}

func TestGroupsRequest(t *testing.T) {
	assert.Equal(t, `{"t":"list_groups"}`, string(GroupsRequest("")))
	assert.Equal(t, `{"t":"list_groups","after":"a\"b"}`, string(GroupsRequest(`a"b`)))
}

func TestDecodeGroups(t *testing.T) {
	valid := string(frame.AppendResponse(nil, 7, EncodeGroups(someRows, "more")))
	rows, next, err := DecodeGroups([]byte(valid))
	require.NoError(t, err)
	assert.Equal(t, someRows, rows)
	assert.Equal(t, "more", next)
	assert.Equal(t, 1, strings.Count(valid, `"left"`))

	for _, c := range []struct{ old, new, want string }{
		{`{"t"`, `["t"`, "JSON object"},
		{`list_groups`, `watch`, "JSON object"},
		{`"groups"`, `"rows"`, "JSON object"},
		{`"more"`, `""`, `"next"`},
		{`"more"`, `1`, `"next"`},
		{`more`, strings.Repeat("m", 257), `"next"`},
		{`[{`, `[null,{`, "row 1"},
		{`"ab`, `"`, "row 1"},
		{`"ab`, `"xy`, "row 1"},
		{`"id":"02`, `"id":"0202`, "row 1"},
		{`"roster"`, `"other"`, "row 1"},
		{`false`, `0`, "row 2"},
		{`"rank":7`, `"rank":0`, `"rank" in row 2`},
		{`"left":true`, `"left":1`, `"left" in row 3`},
	} {
		rows, _, err := DecodeGroups([]byte(strings.Replace(valid, c.old, c.new, 1)))
		assert.ErrorContains(t, err, c.want, c.new)
		assert.Empty(t, rows)
	}
	_, _, err = DecodeGroups(EncodeGroups(make([]GroupRow, MaxGroupRows), ""))
	assert.NoError(t, err)
	_, _, err = DecodeGroups(EncodeGroups(make([]GroupRow, MaxGroupRows+1), ""))
	assert.ErrorContains(t, err, "at most 256 rows")
}

func FuzzDecodeGroups(f *testing.F) {
	f.Add(EncodeGroups(someRows, "more"))
	f.Add(EncodeGroups(nil, ""))
	f.Fuzz(func(t *testing.T, b []byte) {
		if rows, next, err := DecodeGroups(b); err == nil {
			rowsAgain, nextAgain, err := DecodeGroups(EncodeGroups(rows, next))
			require.NoError(t, err)
			require.Equal(t, rows, rowsAgain)
			require.Equal(t, next, nextAgain)
		}
	})
}
