package frame

import "encoding/json"

// Capabilities is what a relay of the json dialect says of itself (spec json.md,
// "capabilities").
type Capabilities struct {
	Version    string             `json:"version"`
	Dialect    string             `json:"dialect"`
	Transports []string           `json:"transports"`
	Features   []string           `json:"features"`
	Limits     CapabilitiesLimits `json:"limits"`
	LoadTier   string             `json:"load_tier"`

	// Time is the relay's clock in milliseconds since 1970. Only brep reports it.
	Time int64 `json:"time,omitempty"`

	// KeepaliveMillis, if not zero, is how often the relay sends a sign of life. Only brep reports it.
	KeepaliveMillis int64 `json:"keepalive_ms,omitempty"`

	// STUNPort, if not zero, is the TCP port at which the relay's host answers STUN Binding requests.
	// Only brep reports it.
	STUNPort int `json:"stun_port,omitempty"`

	// PushKey is the relay's VAPID key in base64url, if it has the feature "push". Only brep reports it.
	PushKey string `json:"push_key,omitempty"`

	// Unavailable maps each feature that the relay knows but does not offer to the reason. That is text for people, and
	// not to be trusted. Only brep reports it (spec native.md, "Unavailable features").
	Unavailable map[string]string `json:"unavailable,omitempty"`
}

// CapabilitiesLimits are the limits that a client may want to know. Zero stands
// for none.
type CapabilitiesLimits struct {
	MessageBytes      int     `json:"message_bytes"`       // one message
	DatagramBytes     int     `json:"datagram_bytes"`      // one message in a datagram
	MessagesPerSecond float64 `json:"messages_per_second"` // This limit is per connection.
	MessageBurst      int     `json:"message_burst"`
	SourceConnections int     `json:"source_connections"` // This limits the simultaneous connections from one source.
	NameBytes         int     `json:"name_bytes"`         // addresses, rooms, games
	TopicBytes        int     `json:"topic_bytes"`
	TopicLevels       int     `json:"topic_levels"`
	Subscriptions     int     `json:"subscriptions"` // This limit is per connection.
	Rooms             int     `json:"rooms"`         // likewise
	Matches           int     `json:"matches"`       // likewise
	RoomMembers       int     `json:"room_members"`
	InboxMessages     int     `json:"inbox_messages"` // This limit is per address.
	InboxSeconds      int64   `json:"inbox_seconds"`

	// Only brep reports the remaining limits (spec native.md). Rates are per connection.
	BytesPerSecond        float64 `json:"bytes_per_second,omitempty"`
	ByteBurst             int     `json:"byte_burst,omitempty"`
	PublicationsPerSecond float64 `json:"publications_per_second,omitempty"`
	PublicationBurst      int     `json:"publication_burst,omitempty"`
	InboxSenderBytes      int64   `json:"inbox_sender_bytes,omitempty"`    // This limit is per sender in one inbox.
	InboxSenderMessages   int     `json:"inbox_sender_messages,omitempty"` // likewise; zero means 1,000

	// LogSeconds is how long the entries of logs are kept, and FileSeconds the longest that a stored file is. Each
	// is zero if the relay lacks that feature.
	LogSeconds  int64 `json:"log_seconds,omitempty"`
	FileSeconds int64 `json:"file_seconds,omitempty"`
}

// Append appends {"t":"capabilities","version":…,"dialect":…,"transports":[…],
// "features":[…],"limits":{…},"load_tier":…}.
func (c *Capabilities) Append(dst []byte) []byte {
	list := func(l []string) []string { return append([]string{}, l...) } // [], and not null
	all := struct {
		Type string `json:"t"`
		Capabilities
	}{"capabilities", *c}
	all.Transports, all.Features = list(c.Transports), list(c.Features)
	b, err := json.Marshal(&all)
	if err != nil {
		panic(err) // strings and finite numbers
	}
	return append(dst, b...)
}

// AppendLoadTier appends the short form of Capabilities, for a peer that has not proved its network
// address: {"t":"capabilities","load_tier":…}.
func AppendLoadTier(dst []byte, tier string) []byte {
	return appendNamed(dst, `{"t":"capabilities","load_tier":`, tier)
}
