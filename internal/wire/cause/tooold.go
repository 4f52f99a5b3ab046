package cause

import (
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
)

// ErrRelayTooOld ends a client whose relay lacks features that the client relies on.
var ErrRelayTooOld = errors.New("client: the relay is too old for this client; upgrade the relay to release 0536fc56 or later")

// IsRelayTooOld reports whether a relay's capabilities show that the client must end with ErrRelayTooOld (spec
// native.md, "Required features"). If the relay knows records but denies them to the session, as it does for an
// applicant, it lists the feature in Unavailable.
func IsRelayTooOld(c *frame.Capabilities) bool {
	offers := func(feature string) bool { return slices.Contains(c.Features, feature) }
	_, deniesRecords := c.Unavailable[recordwire.Feature]
	knowsRecords := offers(recordwire.Feature) || deniesRecords
	return !knowsRecords || offers(logs.Feature) && !offers(logs.ReadersFeature)
}
