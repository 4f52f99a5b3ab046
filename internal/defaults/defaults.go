// Package defaults fills in the numeric options that a caller has left unset.
package defaults

// Fill sets an option to its default value, unless the option is positive.
func Fill[T ~int | ~int64 | ~float64](option *T, value T) {
	if *option <= 0 {
		*option = value
	}
}
