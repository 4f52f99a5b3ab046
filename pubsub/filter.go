package pubsub

import "strings"

// Default limits of topics and filters.
const (
	MaxBytes  = 512
	MaxLevels = 32
)

// Limits restricts the size of topics and filters. Zero fields mean MaxBytes and MaxLevels.
type Limits struct {
	Bytes  int
	Levels int // '#' counts as one
}

// ValidTopic reports whether topic can be published to: it is not empty, is within the limits,
// and contains no '+', '#' or NUL.
func (l Limits) ValidTopic(topic string) bool {
	return l.fits(topic) && !strings.ContainsAny(topic, "+#")
}

// ValidFilter reports whether filter can be subscribed to: it is not empty, is within the
// limits, contains no NUL, and has '+' only as a whole level and '#' only as the whole last
// level.
func (l Limits) ValidFilter(filter string) bool {
	if !l.fits(filter) {
		return false
	}
	for more := true; more; {
		var level string
		level, filter, more = strings.Cut(filter, "/")
		if strings.ContainsAny(level, "+#") && level != "+" && (level != "#" || more) {
			return false
		}
	}
	return true
}

func (l Limits) fits(name string) bool {
	bytes, levels := MaxBytes, MaxLevels
	if l.Bytes > 0 {
		bytes = l.Bytes
	}
	if l.Levels > 0 {
		levels = l.Levels
	}
	return name != "" && len(name) <= bytes && strings.Count(name, "/") < levels && strings.IndexByte(name, 0) < 0
}

// Match reports whether filter matches topic. Both must be valid.
func Match(filter, topic string) bool {
	path, levels, rest := cut(filter)
	if !levels {
		return true
	}
	_, more, ok := consume(path, topic)
	return ok && (rest || !more)
}

// cut removes a final '#' level from filter. levels reports whether any levels remain in path,
// and rest whether there was a '#'.
func cut(filter string) (path string, levels, rest bool) {
	if filter == "#" {
		return "", false, true
	}
	path, rest = strings.CutSuffix(filter, "/#")
	return path, true, rest
}

// consume matches levels, which may include '+', against the start of topic. It returns the
// remaining levels of topic; more distinguishes one empty level from none.
func consume(levels, topic string) (below string, more, ok bool) {
	i := 0
	for j := range len(levels) {
		switch {
		case levels[j] == '+':
			for i < len(topic) && topic[i] != '/' {
				i++
			}
		case i == len(topic) || topic[i] != levels[j]:
			return "", false, false
		default:
			i++
		}
	}
	switch {
	case i == len(topic):
		return "", false, true
	case topic[i] == '/':
		return topic[i+1:], true, true
	}
	return "", false, false
}

// isExact says whether a filter matches itself only.
func isExact(filter string) bool { return !strings.ContainsAny(filter, "+#") }
