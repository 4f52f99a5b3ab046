//go:build long || medium

package years

import (
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

// checkGrowth ends a life. Once all lifetimes have passed, the size of a store may depend on the number of people and groups,
// but not on how long they have used it.
func (w *world) checkGrowth() {
	oldCards := make(map[string]bool)
	for _, d := range w.devices() {
		d.store.each(w, func(bucket string, item inbox.Item) error {
			if strings.HasPrefix(bucket, "client/contacts/") && len(item.Value) > crypto.CardSize {
				oldCards[string(item.Value)] = true
			}
			return nil
		})
	}
	var lastRound time.Time
	for range 2 {
		w.pause(100 * day)
		lastRound = time.Now()
		for _, d := range w.devices() {
			if d.isAdmitted() {
				d.connect(w.abroad)
				settle()
				d.connect(w.home)
			}
		}
	}
	for _, d := range w.devices() {
		if d.isAdmitted() {
			d.checkStore(oldCards)
		}
	}
	w.pause(2 * year)
	w.home.checkStore(lastRound)
	w.abroad.checkStore(lastRound)
	w.pool.checkStore()
	w.checkWarnings()
}

func (d *device) checkStore(oldCards map[string]bool) {
	w := d.world
	counts := make(map[string]int)
	d.store.each(w, func(bucket string, item inbox.Item) error {
		kind := strings.Split(bucket, "/")[1]
		counts[kind]++
		w.check(!oldCards[string(item.Value)], "%v stores an expired card", d)
		w.check(len(item.Value) < 64<<10, "%v stores %d bytes in an item of %s", d, len(item.Value), kind)
		return nil
	})
	counts["moves"] /= 2   // one for each relay
	delete(counts, "seen") // handled letters are forgotten only at a count that no simulated life reaches
	for kind, count := range counts {
		w.check(count <= headcount+w.groupCount, "%v stores %d items of %s", d, count, kind)
	}
}

// checkStore takes the time since which all devices have logged in once more.
func (h *host) checkStore(lastRound time.Time) {
	w := h.world
	h.tidyUp()
	visitor := w.stranger(familyToken)
	visitor.listGroups(h)
	time.Sleep(time.Hour)
	h.stop()

	entries, items := h.count()
	var keptEntries, keptFiles int
	for _, m := range w.messages {
		if m.at == h && within(m.sent, w.lifetimes.post) {
			keptEntries += 2 // a letter that nobody can open has a notice
			if m.hasFile {
				keptFiles++
			}
		}
	}
	if w.lifetimes == defaultLifetimes {
		keptEntries += 2 * w.groupCount // a roster and a move
		keptEntries += h.groupLettersSince(lastRound)
	}
	w.check(entries <= keptEntries, "relay %v has %d entries instead of at most %d", h, entries, keptEntries)
	w.check(len(h.files.segments(w)) <= keptFiles, "relay %v has over %d files", h, keptFiles)
	for bucket, count := range items {
		w.check(count <= w.itemsAllowed(bucket, keptFiles), "relay %v has %d items in %s", h, count, bucket)
	}
}

// groupLettersSince counts the letters about groups that the last logins have left for those who had already gone. Earlier
// ones must have been collected. The relay must be down.
func (h *host) groupLettersSince(lastRound time.Time) (total int) {
	const perLogin = 2 // for one recipient and group: a signal, and a roster or evidence
	w := h.world
	store := h.openStore().Inbox()
	defer h.stop()
	for _, p := range w.people {
		count := 0
		for e, err := range store.Entries(w.ctx(), relay.KeyAddress(p.key()), 0) {
			w.must("read an inbox", err)
			marker := string(e.ID[:4]) // spec groups.md, "Telling members"
			if (marker == "rost" || marker == "grup") && !e.Stored.Before(lastRound) {
				count++
			}
		}
		w.check(count <= perLogin*len(w.devices())*w.groupCount, "relay %v has %d letters of groups for %v", h, count, p)
		total += count
	}
	return total
}

// itemsAllowed returns how many items a bucket of a relay may have, two years after its last use. A new bucket must be
// emptied by then, or be added here.
func (w *world) itemsAllowed(bucket string, files int) int {
	switch bucket {
	case "brep-cards", "brep-lasting-cards-v1", "brep-stored-files-v1", "brep-fetches-files-v1",
		"brep-v2", "guests-v1": // each has a size limit too
		return headcount + w.strangers
	case "brep-used-groups-v1", "brep-log-room-v1":
		if w.lifetimes == defaultLifetimes {
			return headcount * w.groupCount
		}
	case "brep-records-v1":
		if w.lifetimes == defaultLifetimes {
			return headcount
		}
	case "file-folder":
		return 1
	case "files", "file-uploaders":
		return files
	}
	return 0
}

// recordsAllowed returns the key ‖ id of each record that a relay may have, two years after its last use (spec records.md,
// "Names").
func (w *world) recordsAllowed() map[string]bool {
	if w.lifetimes != defaultLifetimes {
		return nil
	}
	allowed := make(map[string]bool)
	for _, p := range w.people {
		names := []string{"groups", "links", "app/setting"}
		if p.hasAskedToJoin {
			names = append(names, "refusals")
		}
		if p.hasLinked {
			names = append(names, "cards")
		}
		for _, name := range names {
			key, id := p.key(), p.identity.RecordID(name)
			allowed[string(key[:])+string(id[:])] = true
		}
	}
	return allowed
}

// checkFormerCards checks that a stored record is a deletion if it is that of former cards, which have all expired.
func (w *world) checkFormerCards(item inbox.Item) {
	const deletionSize = 12 + 256 + 16 // nonce, the shortest plaintext, tag
	for _, p := range w.people {
		key, id := p.key(), p.identity.RecordID("cards")
		if strings.HasPrefix(item.Key, string(key[:])+string(id[:])) {
			w.check(len(item.Value) == deletionSize, "the former cards of %v still take %d bytes", p, len(item.Value))
		}
	}
}

// listGroups logs in as a primary session, which makes the relay look at all rosters.
func (d *device) listGroups(h *host) {
	d.isSecondary = false
	c, err := client.New(d.world.ctx(), d.config(h))
	d.world.must("log in", err)
	settle()
	d.world.must("close a client", c.Close())
}

// count returns the number of entries of a relay that is down, and that of the items in each bucket. It leaves out one
// version of each record that is allowed.
func (h *host) count() (entries int, items map[string]int) {
	w := h.world
	items = make(map[string]int)
	records := w.recordsAllowed()
	countItem := func(bucket string, item inbox.Item) error {
		const keyAndID = 32 + 16 // the version follows
		if bucket == "brep-record-data-v1" && records[item.Key[:keyAndID]] {
			delete(records, item.Key[:keyAndID])
			w.checkFormerCards(item)
			return nil
		}
		items[bucket]++
		return nil
	}
	if h.inMemory != nil {
		h.inMemory.state.each(w, countItem)
		entries, _, err := h.inMemory.Totals(w.ctx())
		w.must("count the entries", err)
		return entries, items
	}
	h.openStore()
	defer h.stop()
	countEntry := func(*inbox.Entry, bool) error {
		entries++
		return nil
	}
	w.must("read the store", h.db.Export(w.ctx(), countEntry, countItem))
	return entries, items
}
