package inbox

import "time"

// A Recipient summarizes one inbox for an operator, including expired messages that have not been purged.
type Recipient struct {
	Address  Address
	Messages int
	Bytes    int64 // of data
	Oldest   time.Time
}

// A Message is the metadata of a stored message, for an operator.
type Message struct {
	Seq     uint64
	From    Address
	Bytes   int // of data
	Stored  time.Time
	Expires time.Time // zero: never
}
