package httpconn

import (
	"net/http"
	"strings"
)

// WantsWebSocket reports whether r offers an upgrade to WebSocket. A request that offers only other
// protocols, such as h2c, is to be answered as if it offered none (RFC 9110, section 7.8).
func WantsWebSocket(r *http.Request) bool {
	for _, list := range r.Header["Upgrade"] {
		for protocol := range strings.SplitSeq(list, ",") {
			if strings.EqualFold(strings.TrimSpace(protocol), "websocket") {
				return true
			}
		}
	}
	return false
}
