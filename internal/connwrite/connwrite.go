// Package connwrite writes whole messages to a transport.Conn, whose Write may return early.
package connwrite

import (
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/transport"
)

// NoTimeout makes All leave the write deadline as it is.
const NoTimeout = 0

// All writes messages of one kind. It fails if the medium takes nothing within the timeout, which is stretched by what the
// medium may have buffered.
func All(conn transport.Conn, kind transport.Kind, msgs [][]byte, timeout time.Duration) error {
	for len(msgs) > 0 {
		if timeout != NoTimeout {
			if err := conn.SetWriteDeadline(deadline.ForWrite(conn, timeout)); err != nil {
				return err
			}
		}
		n, err := conn.Write(kind, msgs)
		if err != nil {
			return err
		}
		msgs = msgs[n:]
	}
	return nil
}
