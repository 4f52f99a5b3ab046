package subscription

import "strings"

// reportGap passes on the relay's notice that a filter has lost publications. The caller holds mu.
func (s *Set) reportGap(filter string) {
	for k, feeds := range s.feeds {
		if k.Kind == Topic && sharesGap(k.Name, filter) {
			for _, f := range feeds {
				f.gap()
			}
		}
	}
}

// sharesGap reports whether filter may have lost publications when the relay reports a gap in another.
// The relay names only one of the filters that a publication has matched: the exact one, if there is one.
func sharesGap(filter, reported string) bool {
	if !strings.ContainsAny(filter, "+#") {
		return filter == reported
	}
	a, b := strings.Split(filter, "/"), strings.Split(reported, "/")
	for len(a) > 0 && len(b) > 0 && a[0] != "#" && b[0] != "#" {
		if a[0] != b[0] && a[0] != "+" && b[0] != "+" {
			return false
		}
		a, b = a[1:], b[1:]
	}
	return len(a)+len(b) == 0 || len(a) > 0 && a[0] == "#" || len(b) > 0 && b[0] == "#"
}
