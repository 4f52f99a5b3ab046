// Package role holds the request and the notice of standby sessions (spec native.md, "Standby sessions").
package role

import (
	"encoding/json"
	"fmt"
)

const (
	ClaimVerb   = "claim_primary"
	NoticeEvent = "role"
)

// Notice returns the payload of the RESPONSE that tells a standby session its role.
func Notice(primary bool) []byte {
	return fmt.Appendf(nil, `{"t":%q,"primary":%t}`, NoticeEvent, primary)
}

// ParseNotice decodes such a payload. ok is false for any other.
func ParseNotice(payload []byte) (primary, ok bool) {
	var n struct {
		Type    string `json:"t"`
		Primary *bool  `json:"primary"`
	}
	if json.Unmarshal(payload, &n) != nil || n.Type != NoticeEvent || n.Primary == nil {
		return false, false
	}
	return *n.Primary, true
}
