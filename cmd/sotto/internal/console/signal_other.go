//go:build !linux

package console

import "time"

// awaitSignalHandlers gives the runtime time to handle the signals that were sent before the call.
func awaitSignalHandlers() { time.Sleep(50 * time.Millisecond) }
