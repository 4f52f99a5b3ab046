package main

import (
	"slices"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

// A limit has a name of the specs; at returns a pointer to its value.
type limit struct {
	name, meaning string
	at            func(*limits) any
}

// dialects are those whose limits can be set. Their defaults are their own.
var dialects = [...]relay.Dialect{brep.Dialect{}, jsonmsg.Dialect{}, blind.Dialect{}, mailbox.Dialect{}}

// limitTable has the limits of each dialect, then those of all.
func limitTable() []limit {
	return slices.Concat(brepLimits(), jsonLimits(), blindLimits(), mailboxLimits(), commonLimits())
}

// A column is a limit that several dialects have.
type column struct {
	suffix, meaning string
	at              func(*relay.DialectLimits) any
}

// of makes the limits of a dialect.
func of(dialect string, columns ...column) (l []limit) {
	for _, c := range columns {
		l = append(l, limit{
			name: dialect + "-" + c.suffix, meaning: c.meaning,
			at: func(l *limits) any { return c.at(l.dialects[dialect]) },
		})
	}
	return l
}

// traffic are the columns of what is spoken on a connection.
func traffic() []column {
	return []column{
		{"rate", "messages per second on one connection", func(l *relay.DialectLimits) any { return &l.MessageRate }},
		{"burst", "size of a burst above that rate, in messages", func(l *relay.DialectLimits) any { return &l.MessageBurst }},
		{"byte-rate", "bytes per second on one connection", func(l *relay.DialectLimits) any { return &l.ByteRate }},
		{"byte-burst", "size of a burst above that rate, in bytes", func(l *relay.DialectLimits) any { return &l.ByteBurst }},
		{"connections", "open connections per source", func(l *relay.DialectLimits) any { return &l.SourceConnections }},
		{"connect-rate", "new connections per second, shared fairly between sources", func(l *relay.DialectLimits) any { return &l.ConnectRate }},
	}
}

// kept are the columns of what waits for one recipient.
func kept() []column {
	return []column{
		{"inbox-messages", "messages stored per recipient", func(l *relay.DialectLimits) any { return &l.InboxMessages }},
		{"inbox-bytes", "bytes stored per recipient", func(l *relay.DialectLimits) any { return &l.InboxBytes }},
		{"inbox-per-sender", "messages stored per recipient from one sender", func(l *relay.DialectLimits) any { return &l.InboxPerSender }},
		{"inbox-sender-bytes", "bytes stored per recipient from one sender; for brep, half of inbox-bytes unless set", func(l *relay.DialectLimits) any { return &l.InboxSenderBytes }},
		{"inbox-ttl", "how long a message is stored", func(l *relay.DialectLimits) any { return &l.InboxTTL }},
		{"inbox-drop-oldest", "when an inbox is full, drop the oldest message instead of refusing the new one", func(l *relay.DialectLimits) any { return &l.DropOldest }},
	}
}

func brepLimits() []limit {
	l := []limit{{"brep-payload-bytes", "size of a frame's payload", func(l *limits) any { return &l.brepPayload }}}
	l = append(l, of("brep", traffic()...)...)
	l = append(l, of("brep", kept()...)...)
	l = append(l, of("brep",
		column{"publication-rate", "publications, room messages and requests per second on one connection; follows an explicit brep-rate", func(l *relay.DialectLimits) any { return &l.PublicationRate }},
		column{"publication-burst", "size of a burst above that rate; follows brep-burst", func(l *relay.DialectLimits) any { return &l.PublicationBurst }},
		column{"rooms", "rooms per session", func(l *relay.DialectLimits) any { return &l.Groups }},
		column{"room-members", "sessions per room", func(l *relay.DialectLimits) any { return &l.GroupMembers }},
		column{"subscriptions", "topic filters per session", func(l *relay.DialectLimits) any { return &l.Subscriptions }},
		column{"games", "games that one session may be waiting for", func(l *relay.DialectLimits) any { return &l.Matches }},
		column{"watches", "keys whose presence one session may watch", func(l *relay.DialectLimits) any { return &l.Watches }},
		column{"control-bytes", "bytes of replies waiting for one connection before it is closed", func(l *relay.DialectLimits) any { return &l.ControlBytes }},
		column{"unready-bytes", "size of a message before the login", func(l *relay.DialectLimits) any { return &l.UnreadyBytes }},
	)...)
	return append(l, limit{"handshake-timeout", "time from the start of a connection to the login", func(l *limits) any { return &l.dialects["brep"].ReadyTimeout }})
}

func jsonLimits() []limit {
	l := of("json", column{"message-bytes", "size of a message over TCP or WebSocket", func(l *relay.DialectLimits) any { return &l.MessageBytes }})
	l = append(l, of("json", traffic()...)...)
	l = append(l, of("json", kept()...)...)
	l = append(l, of("json",
		column{"rooms", "rooms per connection", func(l *relay.DialectLimits) any { return &l.Groups }},
		column{"room-members", "connections per room", func(l *relay.DialectLimits) any { return &l.GroupMembers }},
		column{"subscriptions", "topic filters per connection", func(l *relay.DialectLimits) any { return &l.Subscriptions }},
		column{"games", "games that one connection may be waiting for", func(l *relay.DialectLimits) any { return &l.Matches }},
		column{"topic-bytes", "size of a topic or filter", func(l *relay.DialectLimits) any { return &l.TopicBytes }},
		column{"topic-levels", "levels in a topic or filter", func(l *relay.DialectLimits) any { return &l.TopicLevels }},
		column{"register-timeout", "time from the start of a connection to the registration", func(l *relay.DialectLimits) any { return &l.ReadyTimeout }},
	)...)
	return append(l,
		limit{"json-name-bytes", "size of an address, room or game", func(l *limits) any { return &l.json.NameBytes }},
		limit{"json-aliases", "addresses bound to keys", func(l *limits) any { return &l.json.Aliases }},
		limit{"json-aliases-per-source", "addresses bound to keys from one source", func(l *limits) any { return &l.json.AliasesPerSource }},
		limit{"json-alias-ttl", "how long an unused address stays bound", func(l *limits) any { return &l.json.AliasTTL }},
		limit{"json-datagram-bytes", "size of a message over UDP", func(l *limits) any { return &l.json.DatagramBytes }},
		limit{"json-datagram-rate", "datagrams accepted per second from one source", func(l *limits) any { return &l.datagram.SourceRate }},
		limit{"json-datagram-pace", "datagrams sent per second to one source", func(l *limits) any { return &l.datagram.PaceRate }},
		limit{"json-datagram-idle", "silence after which a session over UDP ends", func(l *limits) any { return &l.datagram.IdleTimeout }},
	)
}

func blindLimits() []limit {
	l := []limit{{"blind-frame-bytes", "size of a frame", func(l *limits) any { return &l.blindFrame }}}
	l = append(l, of("blind", traffic()...)...)
	l = append(l, of("blind",
		column{"subscriptions", "routing keys per connection", func(l *relay.DialectLimits) any { return &l.Groups }},
		column{"aliases", "live aliases created by the rotations of one connection", func(l *relay.DialectLimits) any { return &l.Aliases }},
		column{"alias-chain", "successive rotations of one routing key within blind-rotate-grace", func(l *relay.DialectLimits) any { return &l.AliasChain }},
		column{"outbox-messages", "frames waiting for one connection before it is closed", func(l *relay.DialectLimits) any { return &l.OutboxMessages }},
		column{"outbox-bytes", "the same in bytes", func(l *relay.DialectLimits) any { return &l.OutboxBytes }},
	)...)
	return append(l,
		limit{"blind-key-bytes", "size of a routing key", func(l *limits) any { return &l.blind.KeyBytes }},
		limit{"blind-rotate-grace", "how long a rotated routing key leads to its successor", func(l *limits) any { return &l.blind.Grace }},
	)
}

func mailboxLimits() []limit {
	return of("mailbox",
		column{"blob-bytes", "size of a blob", func(l *relay.DialectLimits) any { return &l.MessageBytes }},
		column{"recipient-blobs", "blobs stored per recipient", func(l *relay.DialectLimits) any { return &l.InboxMessages }},
		column{"sender-blobs", "blobs stored per sender", func(l *relay.DialectLimits) any { return &l.SenderTotal }},
		column{"ttl", "how long a blob is stored", func(l *relay.DialectLimits) any { return &l.InboxTTL }},
		column{"rate", "requests per second from one source", func(l *relay.DialectLimits) any { return &l.MessageRate }},
		column{"burst", "size of a burst above that rate, in requests", func(l *relay.DialectLimits) any { return &l.MessageBurst }},
		column{"body-timeout", "time to receive the body of a request", func(l *relay.DialectLimits) any { return &l.ReadyTimeout }},
	)
}

func commonLimits() []limit {
	return []limit{
		{"unready-connections", "open connections that have not logged in", func(l *limits) any { return &l.relay.Unready }},
		{"takeover-burst", "sessions that may replace one another at an address in quick succession", func(l *limits) any { return &l.relay.TakeoverBurst }},
		{"takeover-interval", "interval between replacements after that", func(l *limits) any { return &l.relay.TakeoverInterval }},
		{"write-timeout", "time without progress in a write before the connection is closed", func(l *limits) any { return &l.relay.WriteTimeout }},
		{"outbox-messages", "messages waiting in memory for one connection before they go to the inbox", func(l *limits) any { return &l.relay.OutboxMessages }},
		{"outbox-bytes", "the same in bytes", func(l *limits) any { return &l.relay.OutboxBytes }},
		{"window-messages", "delivered messages that a client may leave unacknowledged, if it acknowledges messages", func(l *limits) any { return &l.relay.WindowMessages }},
		{"window-bytes", "the same in bytes", func(l *limits) any { return &l.relay.WindowBytes }},
		{"ack-timeout", "time without an acknowledgement before such a message is also stored", func(l *limits) any { return &l.relay.AckTimeout }},
		{"control-bytes", "bytes of replies waiting for one connection before it is closed", func(l *limits) any { return &l.relay.ControlBytes }},
		{"endpoints", "channel endpoints that one session may bind", func(l *limits) any { return &l.relay.Endpoints }},
		{"endpoint-bytes", "memory for channel frames waiting for one connection before some are dropped", func(l *limits) any { return &l.relay.EndpointBytes }},
		{"flush-bytes", "bytes of a stored backlog in memory at a time, per connection", func(l *limits) any { return &l.relay.FlushBytes }},
		{"transit-bytes", "memory for messages that are being received or wait to be sent, in total; by default at most an eighth of the memory", func(l *limits) any { return &l.relay.TransitBytes }},
		{"store-bytes", "bytes of stored messages in total; 0 is a third of the memory up to 1 GiB, or 64 GiB with --data", func(l *limits) any { return &l.storeBytes }},
		{"store-messages", "stored messages in total, with --data; 0 is one per 2560 bytes of memory up to 4000000", func(l *limits) any { return &l.storeMessages }},
		{"store-reserve-bytes", "disk space kept free, with --data; 0 is an eighth of the disk up to 128 MiB", func(l *limits) any { return &l.storeReserve }},
		{"state-bytes", "bytes of cards, aliases and blocks, without --data; by default at most a sixteenth of the memory", func(l *limits) any { return &l.relay.StateBytes }},
		{"retained-values", "retained values in total; a quarter of them for one publisher; by default at most one per 8 KiB of memory", func(l *limits) any { return &l.relay.RetainedValues }},
		{"retained-bytes", "the same in bytes; by default at most an eighth of the memory", func(l *limits) any { return &l.relay.RetainedBytes }},
		{"aliases", "rotated routing keys that lead to others", func(l *limits) any { return &l.relay.Aliases }},
		{"purge-interval", "interval between purges of expired messages", func(l *limits) any { return &l.relay.PurgeInterval }},
		{"hook-timeout", "time a policy may take to decide", func(l *limits) any { return &l.relay.HookTimeout }},
	}
}
