package frame

import "strconv"

// AppendPresence appends {"t":"presence","key":…,"online":…}, which answers a watch request and
// reports later changes (spec native.md, "Presence"). The key is in hex.
func AppendPresence(dst []byte, key string, online bool) []byte {
	dst = AppendText(append(dst, `{"t":"presence","key":`...), key)
	return append(strconv.AppendBool(append(dst, `,"online":`...), online), '}')
}

// A Roster is the notice about the members of a room. Keys are in hex. It can be decoded with
// encoding/json.
type Roster struct {
	Room    string   `json:"room"`
	Members int      `json:"members"` // sessions, visible or not
	Whole   bool     `json:"whole"`   // Joined replaces the keys that were reported before
	Joined  []string `json:"joined"`
	Left    []string `json:"left"`
}

// Append appends {"t":"roster","room":…,"members":…,"whole":…,"joined":[…],"left":[…]}.
func (r *Roster) Append(dst []byte) []byte {
	dst = AppendText(append(dst, `{"t":"roster","room":`...), r.Room)
	dst = strconv.AppendInt(append(dst, `,"members":`...), int64(r.Members), 10)
	dst = strconv.AppendBool(append(dst, `,"whole":`...), r.Whole)
	dst = appendTexts(append(dst, `,"joined":`...), r.Joined)
	dst = appendTexts(append(dst, `,"left":`...), r.Left)
	return append(dst, '}')
}

func appendTexts(dst []byte, texts []string) []byte {
	dst = append(dst, '[')
	for i, text := range texts {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = AppendText(dst, text)
	}
	return append(dst, ']')
}
