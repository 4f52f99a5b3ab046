package recordstore

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/recordwire"
)

// IndexBucket has an index in JSON for each key. DataBucket has the contents, under key ‖ id ‖ version.
//
// A State changes one item at a time. So a content is written first, and takes effect when the index names it.
const (
	IndexBucket = "brep-records-v1"
	DataBucket  = "brep-record-data-v1"
)

// What a key and each of its records count against the limit, in addition to the contents.
const (
	keyOverhead    = 512
	recordOverhead = 384
)

var errIndex = errors.New("the index of a key's records is damaged, or was written by a later release")

// An index lists the records of one key.
type index struct {
	Format  int                     `json:"v"`
	Serial  uint64                  `json:"serial"` // counts the changes of the records
	Source  Source                  `json:"source"`
	Renewed int64                   `json:"renewed"` // Unix time
	Records map[recordwire.ID]entry `json:"records"`

	// A stored index may lack these.
	Network Source `json:"network,omitzero"`
	Created int64  `json:"created,omitzero"` // Unix time
}

type entry struct {
	Version recordwire.Version `json:"version"`
	Size    int                `json:"size"`
}

func newIndex() *index { return &index{Format: 1, Records: make(map[recordwire.ID]entry)} }

func decodeIndex(value []byte) (*index, error) {
	x := new(index)
	err := json.Unmarshal(value, x)
	if err != nil || x.Format != 1 || x.Records == nil {
		return nil, errIndex
	}
	return x, nil
}

func (x *index) size() (n int) {
	for _, e := range x.Records {
		n += e.Size
	}
	return n
}

func (x *index) summary() summary {
	s := summary{serial: x.Serial, source: x.Source, network: x.Network, created: x.Created, renewed: x.Renewed}
	if len(x.Records) > 0 {
		s.cost = int64(keyOverhead + len(x.Records)*recordOverhead + x.size())
	}
	return s
}

// A summary is what every node keeps of an index in memory.
type summary struct {
	serial  uint64
	source  Source
	network Source
	created int64
	renewed int64
	cost    int64
}

func (s summary) age() time.Duration { return time.Since(time.Unix(s.renewed, 0)) }

func dataKey(key Key, id recordwire.ID, v recordwire.Version) string {
	return string(key[:]) + string(id[:]) + string(v[:])
}
