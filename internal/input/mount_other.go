//go:build !linux && !darwin && !freebsd

package input

// IsOnReadOnlyMount returns false, since this system does not tell.
func IsOnReadOnlyMount(string) bool { return false }
