package logs

import (
	"fmt"
	"strconv"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// GroupsVerb is the request for the hosted groups of the session's key (spec logs.md, "Listing groups").
const GroupsVerb = "list_groups"

// MaxGroupRows is the size of the largest page of groups.
const MaxGroupRows = 256

const maxNextSize = 256

// A GroupRow is a hosted group whose roster names the session's key.
type GroupRow struct {
	Owner      [32]byte
	ID, Roster [16]byte // These identify the group and its current roster.
	Used       bool     // the key owns the group or has used it; otherwise the row is an invitation, unless Left is set
	Left       bool     // the key has left or refused the group
	Rank       int      // an invitation's place, from 1, when sources and owners take turns; zero if unknown
}

// GroupsRequest returns the request for the page after the one that had the given next, or for the first
// page if that is empty.
func GroupsRequest(after string) []byte {
	b := []byte(`{"t":"` + GroupsVerb + `"`)
	if after != "" {
		b = frame.AppendText(append(b, `,"after":`...), after)
	}
	return append(b, '}')
}

// EncodeGroups returns the answer with one page. next is empty for the last.
func EncodeGroups(rows []GroupRow, next string) []byte {
	b := []byte(`{"t":"` + GroupsVerb + `","groups":[`)
	for i, r := range rows {
		if i > 0 {
			b = append(b, ',')
		}
		b = fmt.Appendf(b, `{"owner":"%x","id":"%x","roster":"%x","used":%t`, r.Owner[:], r.ID[:], r.Roster[:], r.Used)
		if r.Left {
			b = append(b, `,"left":true`...)
		}
		if r.Rank > 0 {
			b = fmt.Appendf(b, `,"rank":%d`, r.Rank)
		}
		b = append(b, '}')
	}
	if b = append(b, ']'); next != "" {
		b = frame.AppendText(append(b, `,"next":`...), next)
	}
	return append(b, '}')
}

// DecodeGroups decodes an answer, and ignores the fields that it does not know. next is empty for the last
// page. Any page may have no rows.
func DecodeGroups(body []byte) (rows []GroupRow, next string, err error) {
	var page, row frame.Object
	if page.Parse(body) != nil || string(page.Text(page.Get("t"))) != GroupsVerb || !page.Get("groups").IsArray() {
		return nil, "", invalidList(`it must be a JSON object with "t":%q and an array "groups"`, GroupsVerb)
	}
	if v := page.Get("next"); v != nil {
		if next = string(page.Text(v)); next == "" || len(next) > maxNextSize {
			return nil, "", invalidList(`"next" must be a string of 1 to %d bytes`, maxNextSize)
		}
	}
	for v := range page.Get("groups").Elements() {
		if len(rows) == MaxGroupRows {
			return nil, "", invalidList("a page may have at most %d rows", MaxGroupRows)
		}
		var r GroupRow
		var ok bool
		if row.Parse(v) == nil && decodeHex(&row, "owner", r.Owner[:]) && decodeHex(&row, "id", r.ID[:]) && decodeHex(&row, "roster", r.Roster[:]) {
			r.Used, ok = row.Get("used").Bool()
		}
		if !ok {
			return nil, "", invalidList(`row %d must have "owner" with 64 hexadecimal digits, "id" and "roster" with 32, and a boolean "used"`, len(rows)+1)
		}
		if row.Get("left") != nil {
			r.Left, ok = row.Get("left").Bool()
		}
		if !ok {
			return nil, "", invalidList(`"left" in row %d must be a boolean`, len(rows)+1)
		}
		if v := row.Get("rank"); v != nil {
			r.Rank, err = strconv.Atoi(string(v))
			if err != nil || r.Rank < 1 {
				return nil, "", invalidList(`"rank" in row %d must be a positive integer`, len(rows)+1)
			}
		}
		rows = append(rows, r)
	}
	return rows, next, nil
}

func decodeHex(o *frame.Object, field string, dst []byte) bool {
	return fields.DecodeHex(dst, o.Text(o.Get(field)))
}

func invalidList(format string, args ...any) error {
	return fmt.Errorf("the relay has sent an invalid list of groups: "+format, args...)
}
