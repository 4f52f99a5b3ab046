package brep

import "github.com/sotto-relay/sotto/relay/dialect/brep/internal/logstore"

// startNotices has the session told of changed rosters from now on (spec logs.md, "Notices").
func (h requestHandler) startNotices() {
	if h.keepsLogs() && h.parts().listener == nil {
		h.parts().listener = logstore.Listen(h.port, h.dialect.Identity, h.key)
	}
}
