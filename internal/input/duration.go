package input

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

var (
	durationTerm  = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) ?(\pL*)(?:,? )?`)
	durationUnits = map[string]time.Duration{
		"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
		"ms": time.Millisecond, "msec": time.Millisecond, "millisecond": time.Millisecond,
		"s": time.Second, "sec": time.Second, "second": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute,
		"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
		"d": day, "day": day,
		"w": 7 * day, "wk": 7 * day, "week": 7 * day,
		"y": year, "yr": year, "year": year,
	}
)

// Duration parses what [time.ParseDuration] does, and also days, weeks, years of 365 days, unit names, spaces
// and upper case: 7d, 1d12h, "30 seconds". Every number but 0 needs a unit. The result may be negative.
func Duration(s string) (time.Duration, error) {
	s = strings.Join(Fields(Token(s)), " ")
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(s, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	var total time.Duration
	for first := true; first || rest != ""; first = false {
		term := durationTerm.FindStringSubmatch(rest)
		if term == nil {
			return 0, errors.New("expected a duration such as 30s, 5m, 1h30m or 7d")
		}
		rest = rest[len(term[0]):]
		name := strings.ToLower(term[2])
		if durationUnits[name] == 0 && len(name) > 2 {
			name = strings.TrimSuffix(name, "s")
		}
		switch {
		case name == "" && strings.HasPrefix(rest, ","):
			return 0, errComma
		case name == "":
			return 0, errors.New("the duration needs a unit, as in 30s, 5m, 1h30m or 7d")
		case term[2] == "M" && first:
			return 0, errors.New("the unit M could mean minutes or months; write m for minutes, or give days, as in 30d")
		case durationUnits[name] == 0:
			return 0, errors.New("unknown unit of time; use ms, s, m, h, d, w or y, as in 30s or 7d")
		}
		n, err := scale(term[1], int64(durationUnits[name]))
		total += time.Duration(n)
		if errors.Is(err, errTooLarge) || total < 0 {
			return 0, fmt.Errorf("%w; the longest duration is 292y", errTooLarge)
		} else if err != nil {
			return 0, err
		}
	}
	if negative {
		total = -total
	}
	return total, nil
}
