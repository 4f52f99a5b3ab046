package client

import (
	"fmt"
	"time"
)

// A ClockError reports that the local clock differs from the relay's. Either may be wrong. It is
// passed to Trace.ClockSkew, and wrapped in errors that the difference may explain.
type ClockError struct {
	Ahead time.Duration // by how much the local clock is ahead; negative if it is behind
}

func (e *ClockError) Error() string {
	direction := "ahead of"
	if e.Ahead < 0 {
		direction = "behind"
	}
	const day = 24 * time.Hour
	difference := e.Ahead.Abs().Round(time.Minute)
	amount := difference.String()
	if difference >= 2*day {
		amount = fmt.Sprintf("%d days", difference.Round(day)/day)
	}
	return fmt.Sprintf("the system clock is %s %s the relay's; check the date, time and time zone, "+
		"and if they are right, tell the relay's operator that its clock is wrong", amount, direction)
}
