package wire

// A direct message whose id has this marker causes no push (docs/spec/push.md, "Quiet frames").
const (
	quietMarker = "shh"
	quietOffset = 9
)

// MarkQuiet returns id with the marker of a quiet message, or without it.
func MarkQuiet(id [16]byte, quiet bool) [16]byte {
	if quiet {
		copy(id[quietOffset:], quietMarker)
	} else if IsQuiet(id) {
		id[quietOffset]++
	}
	return id
}

// IsQuiet reports whether id has the marker.
func IsQuiet(id [16]byte) bool { return string(id[quietOffset:][:len(quietMarker)]) == quietMarker }
