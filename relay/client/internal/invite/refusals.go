package invite

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// RefusalsName is the name of the record through which a device passes on the refusals of other devices' requests.
const RefusalsName = "refusals"

const (
	refusalsVersion = 1
	maxRefusals     = 16
	refusalSize     = 32 + 1 + 32 + 16 + 8 + 1 // the sender and the letter
)

// refusalsIn returns the entries of the record. A record in an unknown format has no entries.
func refusalsIn(record []byte) [][]byte {
	if len(record) == 0 || record[0] != refusalsVersion || (len(record)-1)%refusalSize != 0 {
		return nil
	}
	return slices.Collect(slices.Chunk(record[1:], refusalSize))
}

// AddRefusal returns the record with a refusal as its last entry.
func AddRefusal(record []byte, from crypto.PublicKey, l Letter) []byte {
	entry := slices.Concat(from[:], l.Content().Data)
	entries := slices.DeleteFunc(refusalsIn(record), func(e []byte) bool { return slices.Equal(e, entry) })
	entries = append(entries[max(0, len(entries)+1-maxRefusals):], entry)
	return append([]byte{refusalsVersion}, slices.Concat(entries...)...)
}

// IsRefusedBy reports whether a letter is the maker's refusal of the request.
func (j *Join) IsRefusedBy(from crypto.PublicKey, l Letter) bool {
	return l.Kind == Refusal && from == j.Link.Maker && l.Owner == j.Link.Owner && l.Group == j.Link.Group && l.Nonce == j.Nonce
}

// RefusalIn returns the reason for which the record says that the request was refused, or zero.
func (j *Join) RefusalIn(record []byte) Verdict {
	for _, entry := range refusalsIn(record) {
		l, err := ParseLetter(entry[32:])
		if err == nil && j.IsRefusedBy(crypto.PublicKey(entry), l) {
			return l.Reason
		}
	}
	return 0
}
