package logs

// RoomVerb is the request for the state of the room for logs (spec logs.md, "Room").
const RoomVerb = "log_room"

// A Fill says how much is left of the room for logs, or of one source's share. The empty Fill says that
// there is no limit.
type Fill string

const (
	HasRoom   Fill = "free"
	OnReserve Fill = "reserve" // only small logs can grow
	Full      Fill = "full"
)

// A Resource is something at a relay that can fill up.
type Resource string

const (
	WholeStore Resource = "store"
	LogRoom    Resource = "logs"
	FileRoom   Resource = "files"
	OneChat    Resource = "chat" // any feed, which drops its oldest entries when it is full
)

// A Room is the answer to RoomVerb.
type Room struct {
	Verb   string `json:"t"`
	Relay  Fill   `json:"relay,omitempty"`
	Source Fill   `json:"source,omitempty"`

	Filling []Resource `json:"filling,omitempty"` // the resources that are nearly full
}
