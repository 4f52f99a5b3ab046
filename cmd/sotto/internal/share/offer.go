// Package share implements sotto share and sotto get, which move files, folders and text over a channel
// between two sides that have met by a code, or through a file that the relay stores behind a link.
// docs/spec/share.md describes the protocol.
package share

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

const offerVersion = 1

// maxTotal bounds the bytes of an offer, with a page for each entry, so that no sum overflows.
const maxTotal = 1 << 60

// The kinds of items.
const (
	kindFile   = "file"
	kindFolder = "folder"
	kindStream = "stream" // a file of unknown size

	kindArchive = "archive" // the content of a link that is to be unpacked; never in a sender's offer
)

// An offer announces what the sender has. Its names and text are bytes, since they need not be UTF-8.
type offer struct {
	Version int    `json:"version"`
	Text    []byte `json:"text,omitempty"`
	Items   []item `json:"items,omitempty"` // a stream can only be the last
}

// An item becomes one entry of the receiver's directory.
type item struct {
	Name    []byte `json:"name"`
	Kind    string `json:"kind"`
	Size    int64  `json:"size"`            // Size is the total size of the item's files. It is zero for a stream.
	Holes   int64  `json:"holes,omitempty"` // the part of Size that takes no room
	Entries int64  `json:"entries"`         // its files, folders and links, including itself
}

func parseOffer(data []byte) (*offer, error) {
	o := new(offer)
	err := json.Unmarshal(data, o)
	switch {
	case o.Version > offerVersion:
		return nil, fmt.Errorf("the offer has version %d, which this sotto get is too old for; upgrade it", o.Version)
	case err != nil, o.Version != offerVersion, len(o.Text) == 0 && len(o.Items) == 0:
		return nil, errors.New("the offer is malformed")
	}
	if err := o.check(); err != nil {
		return nil, err
	}
	return o, nil
}

// check returns an error unless all items are valid.
func (o *offer) check() error {
	var total int64
	names := make(map[string]bool)
	for i, it := range o.Items {
		name := string(it.Name)
		knownKind := it.Kind == kindFolder || it.Entries == 1 && (it.Kind == kindFile || it.Kind == kindStream && i == len(o.Items)-1)
		total += it.Size + it.Entries*archive.PageSize
		if !archive.IsName(name) || len(name) > maxName || names[name] || !knownKind ||
			it.Holes < 0 || it.Size < it.Holes || it.Entries < 1 || it.Entries > maxTotal/archive.PageSize || max(it.Size, total) > maxTotal {
			return fmt.Errorf("the offer has an invalid item, %.200q", name)
		}
		names[name] = true
	}
	return nil
}

// maxName is the length of the longest name on any common file system: 255 UTF-16 units, in UTF-8.
const maxName = 3 * 255

// totals returns the bytes and entries of all items. The bytes do not include those of a stream.
func (o *offer) totals() (size, entries int64) {
	for _, it := range o.Items {
		size, entries = size+it.Size, entries+it.Entries
	}
	return size, entries
}

// room returns the bytes that the items, other than a stream, may take on a disk.
func (o *offer) room() (room int64) {
	for _, it := range o.Items {
		room += it.room()
	}
	return room
}

func (o *offer) holes() (holes int64) {
	for _, it := range o.Items {
		holes += it.Holes
	}
	return holes
}

func (it item) room() int64 {
	if it.Kind == kindArchive { // it lies beside its entries until they are complete
		return 2 * it.Size
	}
	return it.Size - it.Holes + it.Entries*archive.PageSize
}

// resumable returns the names of the items that are not a stream.
func (o *offer) resumable() (names [][]byte) {
	archived, _ := o.split()
	for _, it := range archived {
		names = append(names, it.Name)
	}
	return names
}

// split returns the items that travel as entries, and the stream if there is one.
func (o *offer) split() (archived []item, stream *item) {
	if last := len(o.Items) - 1; last >= 0 && o.Items[last].Kind == kindStream {
		return o.Items[:last], &o.Items[last]
	}
	return o.Items, nil
}

// size returns the bytes of all items, or -1 if that is unknown.
func (o *offer) size() int64 {
	if _, stream := o.split(); stream != nil {
		return -1
	}
	size, _ := o.totals()
	return size
}

// title names the offer in progress reports and results.
func (o *offer) title() string {
	switch len(o.Items) {
	case 0:
		return "the text"
	case 1:
		return string(o.Items[0].Name)
	}
	return fmt.Sprintf("%d items", len(o.Items))
}

// String returns a line for the user.
func (it item) String() string {
	name := console.Printable(string(it.Name))
	var holes string
	if it.Holes > 0 {
		holes = fmt.Sprintf(" and %s of holes", console.InUnits(it.Holes))
	}
	switch it.Kind {
	case kindStream:
		return name + " (unknown size)"
	case kindArchive:
		return fmt.Sprintf("%s (an archive of %s)", name, console.InUnits(it.Size))
	case kindFolder:
		return fmt.Sprintf("%s/ (%s%s, entries: %d)", name, console.InUnits(it.room()), holes, it.Entries-1)
	}
	return fmt.Sprintf("%s (%s%s)", name, console.InUnits(it.Size-it.Holes), holes)
}
