package input

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTime(t *testing.T) {
	now := time.Date(2026, 3, 20, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for want, texts := range map[string][]string{
		"2026-03-13T23:00:00Z":    {"2026-03-14", ` "2026-03-14" `, "2026-03-14 0:00"},
		"2026-03-14T17:30:00Z":    {"2026-03-14 18:30", "2026-03-14T17:30:00Z", "2026-03-14  17:30 utc", "2026-03-14t12:30-05:00"},
		"2026-03-14T17:30:05.25Z": {"2026-03-14T17:30:05.25Z", "2026-03-14 19:30:05.250 +0200"},
		"2026-03-17T11:00:00Z":    {"3d", "72h", "3 days ago", "3 DAYS AGO"},
	} {
		for _, text := range texts {
			got, err := Time(text, now)
			require.NoError(t, err, text)
			assert.Equal(t, want, got.UTC().Format(time.RFC3339Nano), text)
		}
	}
	refused := []string{"", "ago", "3", "-3d", "1M", "18:30", "03/04/2026", "2026-14-03", "2026-02-30", "2026-03-14 18:30 EST"}
	for _, text := range refused {
		_, err := Time(text, now)
		assert.Error(t, err, text)
	}
}

func FuzzTime(f *testing.F) {
	f.Add("2026-03-14 19:30:05.250 +0200")
	f.Add("3 days ago")
	now := time.Date(2026, 3, 20, 12, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := Time(text, now)
		if _, offset := parsed.Zone(); err != nil || max(offset, -offset) >= 24*3600 {
			return
		}
		again, err := Time(parsed.Format(time.RFC3339Nano), now)
		require.NoError(t, err)
		assert.True(t, parsed.Equal(again))
	})
}
