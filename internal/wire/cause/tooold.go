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

// IsRelayTooOld reports whether an answer to a request for capabilities calls for ErrRelayTooOld (spec native.md,
// "Required features"). A session that is denied records, such as an applicant's, finds them in Unavailable.
func IsRelayTooOld(c *frame.Capabilities) bool {
	offers := func(feature string) bool { return slices.Contains(c.Features, feature) }
	_, deniesRecords := c.Unavailable[recordwire.Feature]
	knowsRecords := offers(recordwire.Feature) || deniesRecords
	return !knowsRecords || offers(logs.Feature) && !offers(logs.ReadersFeature)
}
