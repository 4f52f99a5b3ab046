package pasted

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/input"
)

type testCase struct{ Name, Want, Text, Value, Relay, Error string }

func readCases(t testing.TB) (cases []testCase) {
	b, err := os.ReadFile("testdata/cases.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &cases))
	require.NotEmpty(t, cases)
	return cases
}

func TestCases(t *testing.T) {
	for _, c := range readCases(t) {
		t.Run(c.Want+" "+c.Name, func(t *testing.T) {
			if c.Want == "pairing" {
				got, ok := input.Pairing(c.Text)
				assert.True(t, ok)
				assert.Equal(t, c.Value, got)
				assert.NoError(t, Misplaced(c.Text))
				return
			}
			want, own, other := File, ErrIsFile, ErrIsInvitation
			if c.Want == "invitation" {
				want, own, other = Invitation, ErrIsInvitation, ErrIsFile
			}
			link, err := Find(c.Text, want)
			assert.Equal(t, map[string]error{"several": ErrSeveral, "damaged": ErrDamaged, "other": other, "none": ErrNoLink}[c.Error], err)
			assert.Equal(t, c.Value, link.Value)
			if want == File {
				assert.Equal(t, c.Relay, link.Relay)
			}
			if c.Error == "damaged" || c.Error == "several" {
				assert.Equal(t, own, Misplaced(c.Text))
			}
		})
	}
}

func FuzzFind(f *testing.F) {
	for _, c := range readCases(f) {
		f.Add(c.Text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []Kind{File, Invitation} {
			link, err := Find(text, kind)
			if err != nil {
				continue
			}
			require.Error(t, Misplaced(text))
			require.False(t, strings.ContainsAny(link.Relay, "#?"))
			again, err := Find(link.Value, kind)
			require.NoError(t, err)
			require.Equal(t, link.Value, again.Value)
		}
	})
}
