package groupdriver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

var errNoReaders = fmt.Errorf("client: the relay is too old for read-only groups; ask its operator to upgrade sotto (%w)",
	errors.ErrUnsupported)

// RequireReaders returns an error unless the relay refuses the writes of readers.
func RequireReaders(link *exchange.Link) error {
	switch {
	case !link.Supported:
		return link.Explain(logs.Feature, exchange.ErrUnsupported)
	case !slices.Contains(link.Features, logs.ReadersFeature):
		return errNoReaders
	}
	return nil
}

// checkNewHost keeps a read-only group from coming to a relay that would let its readers write. It allows changes of a group
// that is there already, since members must still be removable after the relay has been downgraded.
func checkNewHost(link *exchange.Link, e groups.Sign) error {
	arrives := e.Draft.IsHosted() && (e.Base == nil || e.Base.Relay != e.Draft.Relay)
	if link == nil || !arrives || !roster.HasReaders(e.Draft.Admins.Group) {
		return nil
	}
	return RequireReaders(link)
}
