package push

import (
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"
)

// maxDevices is the number of devices of one key that can have a subscription.
const maxDevices = 8

// The limits of the shared lists are those of one request. Package pushwire has them too, but links cryptography.
const (
	maxLogs  = 1024
	maxMuted = 256
)

// A Device is the id that a client has chosen for its storage. Zero stands for a client that names none.
type Device = [16]byte

// A Source is the pseudonym of a network address. Zero has no limit of its own.
type Source = [8]byte

// The states of a record. Any other value, such as "suspended", is treated like no state.
const (
	gone     = "gone"     // its pushes wait until it has another endpoint
	silenced = "silenced" // by another device of the key; nothing waits for it
)

var errUnreadable = errors.New("the stored push subscription is damaged, or was written by a later release")

// A record is one subscription. It is not modified once it is in a Table.
type record struct {
	Version int `json:"v,omitempty"` // only of a record that is stored by itself
	Subscription
	Logs    []uint64 `json:"logs,omitempty"`  // sorted digests, as the client has last sent them
	Muted   []uint64 `json:"muted,omitempty"` // likewise
	Source  Source   `json:"source"`
	Renewed int64    `json:"renewed"` // Unix time
	State   string   `json:"state,omitempty"`

	Admission *Admission `json:"admission,omitempty"` // a stored record may lack it

	Device Device `json:"device,omitzero"`

	// Slot is 1 to maxDevices for a device, and otherwise zero. The rate of pushes is limited for each slot, so
	// a key gains nothing by making up devices.
	Slot uint8 `json:"slot,omitempty"`

	host string
}

func (r *record) age() time.Duration { return time.Since(time.Unix(r.Renewed, 0)) }
func (r *record) isExpired() bool    { return r.age() > lifetime }

func (r *record) isSilenced() bool { return r != nil && r.State == silenced }

// getsEntries is false for a device whose token does not let it read logs. The subscription without a device is exempt, since
// any session of the key renews it.
func (r *record) getsEntries() bool { return r.Slot == 0 || r.Admission == nil || !r.Admission.NoLogs }

// A place names one of the two entries that a key can have. The named entry has the subscriptions of the key's
// devices, and the other entry has the subscription that names no device.
type place struct {
	key   Key
	named bool
}

func placesOf(key Key) [2]place { return [2]place{{key, false}, {key, true}} }

// namedSuffix follows the key in the State.
const namedSuffix = "d"

func (p place) stateKey() string {
	if p.named {
		return string(p.key[:]) + namedSuffix
	}
	return string(p.key[:])
}

func parsePlace(stateKey string) (_ place, ok bool) {
	const size = len(Key{})
	if len(stateKey) < size {
		return place{}, false
	}
	p := place{Key([]byte(stateKey[:size])), len(stateKey) > size}
	return p, p.stateKey() == stateKey
}

// An entry holds subscriptions that share their lists: those of a key's devices, or the one that names no device.
// It is not modified once it is in a Table. The methods that only read accept nil.
type entry struct {
	Version int        `json:"v"`
	Records []*record  `json:"devices"` // the one that was renewed last is at the end
	Logs    sharedList `json:"logs,omitzero"`
	Muted   sharedList `json:"muted,omitzero"`
	Source  Source     `json:"source"` // from which it has last grown
}

// unnamedEntry returns the entry for a record that names no device.
func unnamedEntry(r *record) *entry {
	return &entry{
		Version: r.Version, Records: []*record{r}, Source: r.Source,
		Logs: sharedList{Listed: r.Logs}, Muted: sharedList{Listed: r.Muted},
	}
}

func decodeEntry(p place, value []byte) (*entry, error) {
	var err error
	e := new(entry)
	if p.named {
		err = json.Unmarshal(value, e)
	} else {
		r := new(record)
		err = json.Unmarshal(value, r)
		e = unnamedEntry(r)
	}
	if err != nil || e.Version != 1 {
		return nil, errUnreadable
	}
	for _, r := range e.Records {
		if r == nil || r.Slot > maxDevices || (r.Slot != 0) != p.named || e.inSlot(r.Slot) != r {
			return nil, errUnreadable
		}
		if u, err := url.Parse(r.Endpoint); err == nil {
			r.host = strings.TrimSuffix(strings.ToLower(u.Hostname()), ".") // one gate for all spellings
		}
	}
	return e, nil
}

// encode returns nil for an entry without subscriptions.
func (e *entry) encode(p place) (value []byte) {
	switch {
	case len(e.records()) == 0:
	case p.named:
		value, _ = json.Marshal(e) // all its fields can be encoded
	default:
		value, _ = json.Marshal(e.Records[0])
	}
	return value
}

// chatCost is the memory for a waiting chat and its latest message.
const chatCost = 225

// cost estimates the memory for an entry, and for the messages that wait for each of its subscriptions.
func (e *entry) cost() int64 {
	if e == nil {
		return 0
	}
	n := 32*len(e.Logs.Listed) + 8*(len(e.Logs.Removed)+len(e.Muted.Listed)+len(e.Muted.Removed))
	for _, r := range e.Records {
		n += 800 + maxChats*chatCost + len(r.Endpoint) + len(r.Title) + len(r.URL)
		if a := r.Admission; a != nil {
			n += len(a.Subject) + len(a.TokenID) + len(a.Basis)
		}
		if r.Slot != 0 {
			n += 8 * (len(r.Logs) + len(r.Muted))
		}
	}
	return int64(n)
}

func (e *entry) records() []*record {
	if e == nil {
		return nil
	}
	return e.Records
}

func (e *entry) find(match func(*record) bool) *record {
	for _, r := range e.records() {
		if match(r) {
			return r
		}
	}
	return nil
}

func (e *entry) inSlot(slot uint8) *record {
	return e.find(func(r *record) bool { return r.Slot == slot })
}

func (e *entry) ofDevice(device Device) *record {
	return e.find(func(r *record) bool { return r.Device == device })
}

func (e *entry) withEndpoint(endpoint string) *record {
	return e.find(func(r *record) bool { return r.Endpoint == endpoint })
}

// without returns a copy that lacks the matching records, and has its own slice of the others.
func (e *entry) without(match func(*record) bool) *entry {
	if e == nil {
		return nil
	}
	rest := *e
	rest.Records = slices.DeleteFunc(slices.Clone(e.Records), match)
	return &rest
}

// withDevice returns a copy that has r, and the changes which its device has made to the lists. It gives r a slot.
// It fails with ErrListsFull.
func (e *entry) withDevice(r *record) (*entry, error) {
	previous, twin := e.ofDevice(r.Device), e.withEndpoint(r.Endpoint)
	next := e.without(func(other *record) bool { return other == previous || other == twin })
	if previous == nil && len(next.records()) == 0 { // a sole device that has lost its storage starts afresh
		next = &entry{Version: 1}
	}
	if len(next.Records) == maxDevices {
		oldest := max(0, slices.IndexFunc(next.Records, func(other *record) bool { return other.State == gone }))
		next.Records = slices.Delete(next.Records, oldest, oldest+1)
	}
	switch {
	case previous != nil:
		r.Slot = previous.Slot
	case twin != nil:
		r.Slot = twin.Slot
	default:
		r.Slot = next.freeSlot()
	}
	next.Records = append(next.Records, r)

	if previous == nil {
		next.Logs, next.Muted = next.Logs.joined(r.Logs), next.Muted.joined(r.Muted)
	} else {
		next.Logs, next.Muted = next.Logs.changed(previous.Logs, r.Logs), next.Muted.changed(previous.Muted, r.Muted)
	}
	if err := next.trimLists(nil, nil); err != nil {
		return nil, err
	}
	return next, nil
}

// withListChange returns a copy with changed lists. It fails with ErrListsFull.
func (e *entry) withListChange(c *ListChange) (*entry, error) {
	next := *e
	logs, muted := digests(c.Logs), digests(c.Muted)
	if c.Remove {
		next.Logs = next.Logs.changed(logs, nil)
		next.Muted = next.Muted.changed(muted, nil)
	} else {
		next.Logs = next.Logs.changed(nil, logs)
		next.Muted = next.Muted.changed(nil, muted)
	}
	if err := next.trimLists(logs, muted); err != nil {
		return nil, err
	}
	return &next, nil
}

// trimLists shortens lists that are too long to what the devices list, and the given digests. It fails with ErrListsFull.
func (e *entry) trimLists(logs, muted []uint64) error {
	for _, device := range e.Records {
		logs = append(logs, device.Logs...)
		muted = append(muted, device.Muted...)
	}
	e.Logs = e.Logs.trimmed(maxLogs, logs)
	e.Muted = e.Muted.trimmed(maxMuted, muted)
	if len(e.Logs.Listed) > maxLogs || len(e.Muted.Listed) > maxMuted {
		return ErrListsFull
	}
	return nil
}

func (e *entry) freeSlot() uint8 {
	slot := uint8(1)
	for e.inSlot(slot) != nil {
		slot++
	}
	return slot
}

// wants reports whether the entry in a place asks for a push of m.
func (e *entry) wants(p place, m *Message) bool {
	switch {
	case e == nil:
		return false
	case m.Log == nil:
		return !contains(e.Muted.Listed, digest(m.From[:]))
	case m.From == p.key: // only NotifyDevices reports an entry to its author
		return p.named
	}
	return contains(e.Logs.Listed, digest(m.Log))
}
