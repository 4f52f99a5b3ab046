package wire

// HasGroupMarker reports whether id begins like the IDs of the letters that clients send by themselves about groups:
// rosters, signals and requests to join (docs/spec/groups.md, "Telling members"). Clients hide most failures of such
// letters from the application.
func HasGroupMarker(id [16]byte) bool {
	switch string(id[:4]) {
	case "rost", "grup", "join":
		return true
	}
	return false
}

// ClearGroupMarker returns a random or derived id, changed if necessary so that it does not begin with a group marker by chance.
func ClearGroupMarker(id [16]byte) [16]byte {
	if HasGroupMarker(id) {
		id[0] = 0
	}
	return id
}
