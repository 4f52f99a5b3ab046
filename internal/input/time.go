package input

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"time"
)

var (
	datePrefix  = regexp.MustCompile(`^\d+[-./]\d+[-./]`)
	dateAndTime = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[T ](\d\d?:\d\d)(:\d\d(?:\.\d+)?)?)? ?(Z|UTC|[+-]\d\d:?\d\d)?$`)

	errTime = errors.New("expected a date such as 2026-03-14, a time such as '2026-03-14 18:30' or 2026-03-14T17:30:00Z, " +
		"or how long ago, such as 12h or 3d")
)

// Time parses a date, a date with a time, or a [Duration] before now, which may be followed by "ago". A date stands for
// its beginning. Without Z, UTC or an offset, the time zone is that of now.
func Time(s string, now time.Time) (time.Time, error) {
	s = strings.Join(Fields(Token(s)), " ")
	if datePrefix.MatchString(s) {
		return parseDate(strings.ToUpper(s), now.Location())
	}
	if strings.HasSuffix(strings.ToLower(s), " ago") {
		s = s[:len(s)-len(" ago")]
	}
	ago, err := Duration(s)
	if err != nil || ago < 0 {
		return time.Time{}, errTime
	}
	return now.Add(-ago), nil
}

func parseDate(s string, location *time.Location) (time.Time, error) {
	match := dateAndTime.FindStringSubmatch(s)
	if match == nil {
		return time.Time{}, errTime
	}
	date, clock, seconds, zone := match[1], match[2], match[3], match[4]
	layout := time.DateTime
	text := date + " " + cmp.Or(clock, "00:00") + cmp.Or(seconds, ":00")
	switch zone {
	case "":
	case "Z", "UTC":
		location = time.UTC
	default:
		layout += "-0700"
		text += strings.ReplaceAll(zone, ":", "")
	}
	t, err := time.ParseInLocation(layout, text, location)
	if err != nil {
		return time.Time{}, errors.New("there is no such date or time; the order is year, month, day")
	}
	return t, nil
}
