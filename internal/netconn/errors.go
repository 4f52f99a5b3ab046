package netconn

import (
	"fmt"
	"strconv"
)

// A StatusError is an unexpected HTTP status in the answer to a WebSocket request.
type StatusError int

func (e StatusError) Error() string { return "status " + strconv.Itoa(int(e)) }

// A ListenError says which of a relay's listeners could not be opened.
type ListenError struct {
	URL    string
	IsSTUN bool
	Err    error
}

func (e *ListenError) Error() string { return fmt.Sprintf("cannot listen on %s: %v", e.URL, e.Err) }

// Unwrap returns Err.
func (e *ListenError) Unwrap() error { return e.Err }
