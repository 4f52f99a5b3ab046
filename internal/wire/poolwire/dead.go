package poolwire

// The verbs for dead jobs.
const (
	ListVerb   = "list_dead"
	ReviveVerb = "revive_dead"
	DeleteVerb = "delete_dead"
)

// Limits of one answer to ListVerb.
const (
	PageJobs  = 256
	PageBytes = 1 << 20
)

// A Request is about dead jobs.
type Request struct {
	Type   string `json:"t"`
	Seq    uint64 `json:"seq"`
	Offset uint32 `json:"offset,omitzero"`
	From   string `json:"from,omitzero"` // in hex, like ID
	ID     string `json:"id,omitzero"`
}

// A Page is the answer to ListVerb.
type Page struct {
	Type  string `json:"t"`
	Total int    `json:"total"`
	Jobs  []Dead `json:"jobs"`
}

// Dead is a dead job in a Page.
type Dead struct {
	Seq    uint64 `json:"seq"`
	From   string `json:"from"` // in hex, like ID
	ID     string `json:"id"`
	Time   int64  `json:"time"` // ms since 1970
	Reason Reason `json:"reason"`
	Size   int    `json:"size"` // of the frame
	Data   []byte `json:"data"` // the frame, or a part of it
}
