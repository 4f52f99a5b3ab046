package serve

import (
	"reflect"
	"strings"
)

// A limitKey holds the arguments of relay.Server.OnLimit.
type limitKey struct{ dialect, limit string }

// keepRecipients is added to advice that would otherwise make every publication count in full.
const keepRecipients = "; for publishers, also set --limit brep-publication-recipients=1000"

// keepShortFilters is added to advice that would otherwise make every filter count in full.
const keepShortFilters = ", and set --limit brep-short-filters=12"

// describe returns the operator's name for the limit, and what to do about it.
func (k limitKey) describe() (name, remedy string) {
	switch k.limit {
	case "Load":
		return "overload", "give the relay more memory (GOMEMLIMIT) or CPU, or lower --limit store-bytes"
	case "LogSpace":
		return "log-space", "logs may take half of the store; add disk space or raise --limit store-bytes, or see sotto admin logs list --by owner"
	case "LogSourceSpace":
		return "log-source-space", "one source may fill 1/32 of the store with logs; see sotto admin logs list --by source, or enlarge the store; behind a reverse proxy, set --trusted-proxy"
	case "LogReadMemory":
		return "log-read-memory", "open reads of logs may take a sixteenth of the memory; give the relay more (GOMEMLIMIT)"
	case "LogSourceReads":
		return "log-source-reads", "one source may take half of the free memory for reads of logs; give the relay more (GOMEMLIMIT); behind a reverse proxy, set --trusted-proxy"
	case "FileStoreBytes":
		return "file-store-bytes", "add disk space or raise --limit file-store-bytes, or see sotto admin files list"
	case "FileSourceSpace":
		return "file-source-space", "one source may take a third of the free room for files; see sotto admin files list, or raise --limit file-store-bytes; behind a reverse proxy, set --trusted-proxy"
	case "RecordBytes":
		return "record-bytes", "raise --limit record-bytes, or see sotto admin records list"
	case "PublicFileRequests":
		return "public-file-requests", "outsiders wait for their turn to download; behind a reverse proxy, set --trusted-proxy"
	case "Inbox":
		return "storage-full", "raise --limit store-bytes; on a disk, also check --limit store-messages and the free disk space; " +
			"or erase old unread letters; try sotto admin inbox purge all --before TIME --dry-run"
	}
	var names []string
	for field := range strings.SplitSeq(k.limit, ",") {
		if name := limitName(k.dialect, field); name != "" {
			names = append(names, name)
		}
	}
	if names == nil {
		return k.dialect + " " + k.limit, "none; this limit is fixed"
	}
	remedy = "raise --limit " + strings.Join(names, " or --limit ")
	switch {
	case k == limitKey{"brep", "Subscriptions"}:
		remedy += keepShortFilters
	case k.dialect == "stun":
		remedy += ", which also applies to --stun"
	case k.limit == "SourceConnections":
		remedy += "; behind a reverse proxy, set --trusted-proxy"
	case k == limitKey{"brep", "PublicationRate"}:
		remedy += ", unless a slow subscriber is the cause" + keepRecipients
	case k == limitKey{"brep", "MessageRate"}:
		remedy += keepRecipients
	}
	return strings.Join(names, ","), remedy
}

// limitName returns the name of the --limit that sets a field for a dialect, or "".
func limitName(dialect, field string) string {
	if strings.HasPrefix(dialect, "mesh") && strings.HasPrefix(field, "Inbox") {
		dialect = "brep" // whose inbox limits apply to links too
	}
	if dialect == "stun" && (field == "SourceConnections" || field == "ConnectRate") {
		dialect = "brep"
	}
	switch (limitKey{dialect, field}) {
	case limitKey{"brep", "MessageBytes"}, limitKey{"mesh", "MessageBytes"}:
		return "brep-payload-bytes"
	case limitKey{"blind", "MessageBytes"}:
		return "blind-frame-bytes"
	}
	l, table := newLimits(), limitTable()
	var structs []any // that may have the field, the most specific first
	if d := l.dialects[dialect]; d != nil {
		structs = append(structs, d)
	}
	switch dialect {
	case "json":
		structs = append(structs, &l.json, &l.datagram)
	case "blind":
		structs = append(structs, &l.blind)
	}
	for _, s := range append(structs, &l.Relay) {
		f := reflect.ValueOf(s).Elem().FieldByName(field)
		for _, entry := range table {
			if f.IsValid() && entry.at(l) == f.Addr().Interface() {
				return entry.name
			}
		}
	}
	return ""
}

// DescribeLimit takes the arguments of relay.Server.OnLimit. It returns the operator's name for the
// limit, and what to do about it.
func DescribeLimit(dialect, limit string) (name, remedy string) {
	return limitKey{dialect, limit}.describe()
}
