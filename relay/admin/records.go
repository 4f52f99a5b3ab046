package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

// A RecordList is the result of [Admin.Records]. Sizes are those that count against relay.Limits.RecordBytes.
type RecordList struct {
	Keys        int // Keys is the number of keys that have records.
	Bytes, Room int64

	Sources []RecordSource // the largest first
	Total   int            // Total is the number of sources, including those that were left out.
}

// A RecordSource is what the keys of one IPv4 address or IPv6 /48 have stored.
type RecordSource struct {
	ID      string // "source:" and a pseudonym
	Keys    int
	Bytes   int64
	Address netip.Prefix `json:",omitzero"` // known only while a session comes from there
}

// Records adds up the records of identities, and lists up to n of their sources, which are recorded only on a public
// relay. n is like SessionQuery.Max.
func (a *Admin) Records(ctx context.Context, n int) (RecordList, error) {
	if err := checkMax(n); err != nil {
		return RecordList{}, err
	}
	addresses, err := a.connectedSources(ctx)
	if err != nil {
		return RecordList{}, err
	}
	table := host.OfServer(a.srv).Records
	var sources []RecordSource
	for source, usage := range table.Sources() {
		id := sourceID(source)
		sources = append(sources, RecordSource{ID: id, Keys: usage.Keys, Bytes: usage.Bytes, Address: addresses[id]})
	}
	slices.SortFunc(sources, func(x, y RecordSource) int { return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(x.ID, y.ID)) })
	keys, bytes := table.Totals()
	return RecordList{Keys: keys, Bytes: bytes, Room: table.Limit(), Sources: first(sources, n), Total: len(sources)}, nil
}

// A RecordFilter selects the keys that match all of its non-zero fields. It must have at least one.
type RecordFilter struct {
	// Source is the ID of a RecordSource, or "source:" and an IP address or an IPv6 /48. An IPv6 address stands for its /64.
	Source string `json:",omitempty"`

	// Since leaves out the keys that had records before, whatever they have written since.
	Since time.Time `json:",omitzero"`
}

// EraseRecords deletes all records of the keys that a filter selects, and returns the number of those keys. A device that
// has copies restores them at its next login. After an error, another call erases the rest.
func (a *Admin) EraseRecords(ctx context.Context, filter RecordFilter) (keys int, err error) {
	selected := recordstore.Filter{Since: filter.Since}
	switch {
	case filter.Source != "":
		selected.Source, err = a.parseRecordSource(filter.Source)
	case filter.Since.IsZero():
		err = errors.New("this would erase everybody's records; give a source, or the time when the flood began with --since")
	}
	if err != nil {
		return 0, err
	}
	server := host.OfServer(a.srv)
	keys, err = server.Records.EraseSelected(ctx, selected)
	if keys > 0 {
		a.log.Info("admin: erased records", "source", sourceID(selected.Source), "since", filter.Since, "keys", keys)
	}
	switch {
	case err != nil:
		return keys, fmt.Errorf("erased the records of %d keys, and then failed: %w", keys, err)
	case keys == 0 && filter.Source != "" && !server.LimitSources:
		return 0, fmt.Errorf("%w; use sotto admin records erase all --since TIME", errNoSources)
	}
	return keys, nil
}

// parseRecordSource never returns the zero Source without an error, since that would select every key.
func (a *Admin) parseRecordSource(text string) (source recordstore.Source, err error) {
	text = strings.TrimPrefix(text, sourcePrefix)
	network, err := netip.ParsePrefix(text)
	if err == nil && network == recordstore.NetworkOf(network) && a.config.Identity != nil {
		return logsource.Of(a.config.Identity, network), nil
	}
	id, err := a.parseHolder(sourcePrefix + text)
	if err != nil {
		return source, fmt.Errorf("%w; for records, a source may also be an IPv6 /48", err)
	}
	_, _ = hex.Decode(source[:], []byte(strings.TrimPrefix(id, sourcePrefix))) // parseHolder has encoded it
	if source == (recordstore.Source{}) {
		return source, errors.New("no source has this pseudonym; copy one from sotto admin records list")
	}
	return source, nil
}
