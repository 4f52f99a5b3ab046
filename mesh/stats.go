package mesh

// Stats is a snapshot of the gauges and counters of a [Mesh].
type Stats struct {
	// Gauges.
	Links     int // linked relays
	Relays    int // other relays in the directory
	Attached  int // clients attached to this relay
	Owned     int // clients whose location or mail this relay tracks as an owner
	MailFor   int // clients that are not here and have mail here
	Searching int // clients that are being looked for
	Waiting   int // bytes of messages waiting for those lookups
	Cached    int // entries in the location cache, including negative ones

	// Counters since New. A lookup counts as Found or Missing, unless it ends because the
	// client logs in here.
	CacheHits   uint64 // messages whose recipient was in the location cache
	CacheMisses uint64 // messages that required a lookup
	Lookups     uint64
	Queries     uint64 // lookups that fell back to sending QUERY_CLIENT over all links
	Found       uint64
	Missing     uint64
	Carried     uint64 // messages that were sent over a link
	NotHere     uint64 // carried messages that were refused as not-here
}

// Stats returns the current statistics.
func (m *Mesh) Stats() Stats {
	m.exec.Lock()
	defer m.exec.Unlock()
	if m.parts == nil {
		return Stats{}
	}
	loc := m.parts.locate
	routed, lookups := m.parts.handoff.Router.Stats(), loc.Finder.Stats
	return Stats{
		Links: m.parts.net.Table.Len(), Relays: m.parts.directory.Len(),
		Attached: loc.Presence.Len(), Owned: loc.Registry.Len(), MailFor: loc.Holdings.Len(),
		Searching: routed.Searching, Waiting: routed.Waiting, Cached: loc.Cache.Len(),
		CacheHits: routed.CacheHits, CacheMisses: routed.CacheMisses,
		Lookups: lookups.Lookups, Queries: lookups.Queries, Found: lookups.Found, Missing: lookups.Missing,
		Carried: routed.Carried, NotHere: routed.NotHere,
	}
}
