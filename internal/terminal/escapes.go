package terminal

import "os"

// EnableEscapes reports whether escape sequences may be written to stream. On Windows it turns them on, which
// the console of releases before Windows 10, and the legacy console, refuse.
func EnableEscapes(stream any) bool {
	return Is(stream) && os.Getenv("TERM") != "dumb" && enableEscapes(stream.(*os.File))
}
