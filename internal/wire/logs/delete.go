package logs

// DeleteFeature is listed by a relay that accepts DELETE frames.
const DeleteFeature = "delete"

// Header flags of a stored frame. Only the relay sets them, and no signature covers them.
const (
	FlagDeletion = 1 << iota // it came in a DELETE, as the notice or as a replacement
	FlagAdmin                // its signer was the owner or an admin at that time
)

// FlagQuiet is the header flag of an APPEND that causes no push. It is not stored.
const FlagQuiet = 1 << 2

// MaxReplacements limits the entries that one DELETE replaces. They are copies that a writer has resent.
const MaxReplacements = 16

// A Delete is the payload of a DELETE frame. Its frames are APPEND frames.
type Delete struct {
	Notice       []byte
	Replacements []Entry // each has the seq and the frame id of the entry that it replaces
}

// Append appends the encoded payload to dst.
func (d *Delete) Append(dst []byte) []byte {
	dst = append(Entry{Frame: d.Notice}.appendHead(dst), d.Notice...)
	for _, e := range d.Replacements {
		dst = append(e.appendHead(dst), e.Frame...)
	}
	return dst
}

// DecodeDelete decodes the payload of a DELETE frame. It does not look into the frames.
func DecodeDelete(b []byte) (Delete, error) {
	entries, err := decodeEntries(b)
	if err != nil || len(entries) == 0 || len(entries) > 1+MaxReplacements || entries[0].Seq != 0 {
		return Delete{}, ErrMalformed
	}
	return Delete{entries[0].Frame, entries[1:]}, nil
}
