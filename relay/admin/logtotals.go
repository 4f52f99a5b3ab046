package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
)

const ownerPrefix, sourcePrefix = "owner:", "source:"

// A LogTotalQuery says how [Admin.LogTotals] adds up the logs.
type LogTotalQuery struct {
	By  string // owner or source
	Max int    // Max has the same meaning as in a SessionQuery.
}

// A LogTotal is what the groups of one owner have stored, or what one source has.
type LogTotal struct {
	// ID is "owner:" and a key, or "source:" and a pseudonym. [Admin.EraseLog] accepts it.
	ID    string
	Logs  int   // including rosters
	Bytes int64 // a log with several sources is divided between them

	// Address is what a pseudonym stands for. It is known only while a session comes from there.
	Address netip.Prefix `json:",omitzero"`
}

// A LogTotalList is the result of [Admin.LogTotals].
type LogTotalList struct {
	Totals []LogTotal // the largest first
	Total  int        // including those that were left out
}

// LogTotals adds up the logs and rosters by owner or by source. Sources are recorded only while they have
// shares, which is on a public relay.
func (a *Admin) LogTotals(ctx context.Context, q LogTotalQuery) (LogTotalList, error) {
	if q.By != "owner" && q.By != "source" {
		return LogTotalList{}, fmt.Errorf("logs can be added up by owner or by source, not by %q", q.By)
	}
	if err := checkMax(q.Max); err != nil {
		return LogTotalList{}, err
	}
	all, err := a.logs(ctx)
	if err != nil {
		return LogTotalList{}, err
	}
	divide, addresses := a.divideByOwner, map[string]netip.Prefix(nil)
	if q.By == "source" {
		divide = a.divideBySource
		if addresses, err = a.connectedSources(ctx); err != nil {
			return LogTotalList{}, err
		}
	}
	shares, err := divide(ctx, all)
	totals := make(map[string]LogTotal)
	for _, s := range shares {
		t := totals[s.holder]
		totals[s.holder] = LogTotal{s.holder, t.Logs + 1, t.Bytes + int64(s.fraction*float64(all[s.log].Bytes)), addresses[s.holder]}
	}
	list := slices.SortedFunc(maps.Values(totals), func(x, y LogTotal) int {
		return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(x.ID, y.ID))
	})
	return LogTotalList{first(list, q.Max), len(list)}, err
}

// A logShare is the part of a log that counts for an owner or a source.
type logShare struct {
	log      logs.ID
	holder   string // LogTotal.ID
	fraction float64
}

func (a *Admin) divideByOwner(ctx context.Context, all map[logs.ID]Log) (shares []logShare, err error) {
	owners := make(map[logs.Group]crypto.PublicKey)
	for id := range all {
		owner, known := owners[id.Group()]
		if !known {
			r, err := a.rosterOf(ctx, id.Group())
			if err != nil {
				return nil, err
			}
			owner, owners[id.Group()] = r.Admins.Owner, r.Admins.Owner
		}
		if owner != (crypto.PublicKey{}) {
			shares = append(shares, logShare{id, ownerPrefix + owner.String(), 1})
		}
	}
	return shares, nil
}

func (a *Admin) divideBySource(ctx context.Context, all map[logs.ID]Log) (shares []logShare, err error) {
	records, err := host.OfServer(a.srv).Space().Records(ctx)
	for id := range all {
		parts := records[id]
		if id.Kind() == logs.KindDocument {
			parts = slices.Concat(parts, records[id.Snapshot()])
		}
		bySource := make(map[logspace.Source]int64)
		for _, p := range parts {
			bySource[p.Source] += p.Bytes
		}
		delete(bySource, logspace.Source{})
		for source, bytes := range bySource {
			shares = append(shares, logShare{id, sourceID(source), float64(bytes) / float64(parts.Room())})
		}
	}
	return shares, err
}

func sourceID(s logspace.Source) string { return sourcePrefix + hex.EncodeToString(s[:]) }

// connectedSources returns the sources of the sessions and their IPv6 networks, by their IDs.
func (a *Admin) connectedSources(ctx context.Context) (map[string]netip.Prefix, error) {
	if a.config.Identity == nil {
		return nil, nil
	}
	list, err := a.Sessions(ctx, SessionQuery{Max: largestMax})
	sources, seen := make(map[string]netip.Prefix), make(map[netip.Prefix]bool)
	for _, s := range list.Sessions {
		remote, _ := netip.ParseAddrPort(s.Remote)
		source := sourceOf(remote.Addr())
		for _, prefix := range []netip.Prefix{source, recordstore.NetworkOf(source)} {
			if prefix.IsValid() && !seen[prefix] {
				seen[prefix] = true
				sources[sourceID(logsource.Of(a.config.Identity, prefix))] = prefix
			}
		}
	}
	return sources, err
}

func sourceOf(ip netip.Addr) netip.Prefix {
	return relay.Source(net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, 0)))
}

// parseHolder returns the LogTotal.ID for a text with one of the prefixes.
func (a *Admin) parseHolder(text string) (string, error) {
	if key, ok := strings.CutPrefix(text, ownerPrefix); ok {
		owner, err := crypto.ParsePublicKey(key)
		if err != nil {
			return "", errors.New("owner: must be followed by a public key of 64 hexadecimal digits")
		}
		return ownerPrefix + owner.String(), nil
	}
	text = strings.TrimPrefix(text, sourcePrefix)
	if b, err := hex.DecodeString(text); err == nil && len(b) == len(logspace.Source{}) {
		return sourceID(logspace.Source(b)), nil
	}
	ip, err := netip.ParseAddr(text)
	if network, notNetwork := netip.ParsePrefix(text); notNetwork == nil && sourceOf(network.Addr()) == network.Masked() {
		ip, err = network.Addr(), nil
	}
	switch {
	case err != nil:
		return "", errors.New("source: must be followed by one IP address, or by the 16 hexadecimal digits of a pseudonym from the list")
	case a.config.Identity == nil:
		return "", errors.New("finding the pseudonym of an IP address requires Config.Identity")
	}
	return sourceID(logsource.Of(a.config.Identity, sourceOf(ip))), nil
}

// logsHeldBy returns the logs of which an owner or a source has more than half, followed by such rosters. It
// leaves out the roster of a group that has other logs, or a removed member could present an old one and read them.
func (a *Admin) logsHeldBy(ctx context.Context, text string) ([]logs.ID, error) {
	holder, err := a.parseHolder(text)
	if err != nil {
		return nil, err
	}
	all, err := a.logs(ctx)
	if err != nil {
		return nil, err
	}
	divide := a.divideBySource
	if strings.HasPrefix(holder, ownerPrefix) {
		divide = a.divideByOwner
	}
	shares, err := divide(ctx, all)
	var held, rosters []logs.ID
	for _, s := range shares {
		switch {
		case s.holder != holder || s.fraction <= 0.5:
		case s.log.IsLog():
			held = append(held, s.log)
			delete(all, s.log)
		default:
			rosters = append(rosters, s.log)
		}
	}
	inUse := make(map[logs.Group]bool)
	for id := range all {
		inUse[id.Group()] = inUse[id.Group()] || id.IsLog()
	}
	return append(held, slices.DeleteFunc(rosters, func(id logs.ID) bool { return inUse[id.Group()] })...), err
}
