package sendq

import "time"

// Redate returns the same moment as start, with the date that the wall clock would give it now. Messages count their time
// from the server's start, and would otherwise keep the error of a clock that has been corrected since.
func Redate(start time.Time) time.Time {
	now := time.Now()
	redated := now.Add(-now.Sub(start))
	if redated.Round(0).Sub(start).Abs() < time.Second { // the two clocks are not read at exactly the same time
		return start
	}
	return redated
}
