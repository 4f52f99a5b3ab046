package input

import (
	"fmt"
	"strconv"
	"time"
)

// FormatDuration returns d as one word that [Duration] reads, in the largest unit that divides it:
// 90d, 10m or 90s.
func FormatDuration(d time.Duration) string {
	for _, name := range []string{"y", "d", "h", "m", "s"} {
		if unit := durationUnits[name]; d != 0 && d%unit == 0 {
			return fmt.Sprintf("%d%s", d/unit, name)
		}
	}
	return d.String()
}

// FormatSize returns n bytes as one word that [Size] reads, in the largest unit that divides it:
// 64MiB, 1536KiB or 1000.
func FormatSize(n int64) string {
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, larger
	}
	return strconv.FormatInt(n, 10) + unit
}
