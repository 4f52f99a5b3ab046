package serve

import (
	"slices"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

// A limit is a name for --limit, as the specifications use it. at returns a pointer to its value.
type limit struct {
	name, meaning string
	at            func(*Limits) any
}

// dialects are those whose limits can be set. Their defaults are their own.
var dialects = [...]relay.Dialect{brep.Dialect{}, jsonmsg.Dialect{}, blind.Dialect{}, mailbox.Dialect{}}

// limitTable returns the limits of each dialect, then the common ones.
func limitTable() []limit {
	return slices.Concat(brepLimits(), jsonLimits(), blindLimits(), mailboxLimits(), commonLimits())
}

// A column is a limit that several dialects have.
type column struct {
	suffix, meaning string
	at              func(*relay.DialectLimits) any
}

// dialectLimits returns a dialect's limit for each column.
func dialectLimits(dialect string, columns ...column) (l []limit) {
	for _, c := range columns {
		l = append(l, limit{
			name: dialect + "-" + c.suffix, meaning: c.meaning,
			at: func(l *Limits) any { return c.at(l.dialects[dialect]) },
		})
	}
	return l
}

// trafficColumns returns the limits on connections and their rates.
func trafficColumns() []column {
	return []column{
		{"rate", "messages per second on one connection", func(l *relay.DialectLimits) any { return &l.MessageRate }},
		{"burst", "size of a burst above that rate, in messages", func(l *relay.DialectLimits) any { return &l.MessageBurst }},
		{"byte-rate", "bytes per second on one connection", func(l *relay.DialectLimits) any { return &l.ByteRate }},
		{"byte-burst", "size of a burst above that rate, in bytes", func(l *relay.DialectLimits) any { return &l.ByteBurst }},
		{"connections", "open connections per source", func(l *relay.DialectLimits) any { return &l.SourceConnections }},
		{"connect-rate", "new connections per second, shared fairly between sources", func(l *relay.DialectLimits) any { return &l.ConnectRate }},
	}
}

// inboxColumns returns the limits on one recipient's inbox.
func inboxColumns() []column {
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
	l := []limit{{"brep-payload-bytes", "size of a frame's payload", func(l *Limits) any { return &l.brepPayload }}}
	l = append(l, dialectLimits("brep", trafficColumns()...)...)
	l = append(l, dialectLimits("brep", inboxColumns()...)...)
	l = append(l, dialectLimits("brep",
		column{"publication-rate", "publications, room messages, requests and reads of logs per second on one connection; follows an explicit brep-rate, unless brep-publication-recipients is set", func(l *relay.DialectLimits) any { return &l.PublicationRate }},
		column{"publication-burst", "size of a burst above that rate; follows brep-burst", func(l *relay.DialectLimits) any { return &l.PublicationBurst }},
		column{"publication-recipients", "recipients that count as one publication, if they keep up; 1 with an explicit brep-rate or brep-publication-rate", func(l *relay.DialectLimits) any { return &l.PublicationRecipients }},
		column{"rooms", "rooms per session", func(l *relay.DialectLimits) any { return &l.Groups }},
		column{"room-members", "sessions per room", func(l *relay.DialectLimits) any { return &l.GroupMembers }},
		column{"subscriptions", "topic filters per session; see also brep-short-filters", func(l *relay.DialectLimits) any { return &l.Subscriptions }},
		column{"short-filters", "filters of up to 48 bytes and two levels that count as one subscription; 1 with an explicit brep-subscriptions", func(l *relay.DialectLimits) any { return &l.ShortFilters }},
		column{"games", "games that one session may be waiting for", func(l *relay.DialectLimits) any { return &l.Matches }},
		column{"watches", "keys whose presence one session may watch", func(l *relay.DialectLimits) any { return &l.Watches }},
		column{"control-bytes", "bytes of replies waiting for one connection before it is closed", func(l *relay.DialectLimits) any { return &l.ControlBytes }},
		column{"unready-bytes", "size of a message before the login", func(l *relay.DialectLimits) any { return &l.UnreadyBytes }},
	)...)
	return append(l, limit{"handshake-timeout", "time from the start of a connection to the login", func(l *Limits) any { return &l.dialects["brep"].ReadyTimeout }})
}

func jsonLimits() []limit {
	l := dialectLimits("json", column{"message-bytes", "size of a message over TCP or WebSocket", func(l *relay.DialectLimits) any { return &l.MessageBytes }})
	l = append(l, dialectLimits("json", trafficColumns()...)...)
	l = append(l, dialectLimits("json", inboxColumns()...)...)
	l = append(l, dialectLimits("json",
		column{"rooms", "rooms per connection", func(l *relay.DialectLimits) any { return &l.Groups }},
		column{"room-members", "connections per room", func(l *relay.DialectLimits) any { return &l.GroupMembers }},
		column{"subscriptions", "topic filters per connection", func(l *relay.DialectLimits) any { return &l.Subscriptions }},
		column{"games", "games that one connection may be waiting for", func(l *relay.DialectLimits) any { return &l.Matches }},
		column{"topic-bytes", "size of a topic or filter", func(l *relay.DialectLimits) any { return &l.TopicBytes }},
		column{"topic-levels", "levels in a topic or filter", func(l *relay.DialectLimits) any { return &l.TopicLevels }},
		column{"register-timeout", "time from the start of a connection to the registration", func(l *relay.DialectLimits) any { return &l.ReadyTimeout }},
	)...)
	return append(l,
		limit{"json-name-bytes", "size of an address, room or game", func(l *Limits) any { return &l.json.NameBytes }},
		limit{"json-aliases", "addresses bound to keys", func(l *Limits) any { return &l.json.Aliases }},
		limit{"json-aliases-per-source", "addresses bound to keys from one source", func(l *Limits) any { return &l.json.AliasesPerSource }},
		limit{"json-alias-ttl", "how long an unused address stays bound", func(l *Limits) any { return &l.json.AliasTTL }},
		limit{"json-datagram-bytes", "size of a message over UDP", func(l *Limits) any { return &l.json.DatagramBytes }},
		limit{"json-datagram-rate", "datagrams accepted per second from one source", func(l *Limits) any { return &l.datagram.SourceRate }},
		limit{"json-datagram-pace", "datagrams sent per second to one source", func(l *Limits) any { return &l.datagram.PaceRate }},
		limit{"json-datagram-idle", "silence after which a session over UDP ends", func(l *Limits) any { return &l.datagram.IdleTimeout }},
	)
}

func blindLimits() []limit {
	l := []limit{{"blind-frame-bytes", "size of a frame", func(l *Limits) any { return &l.blindFrame }}}
	l = append(l, dialectLimits("blind", trafficColumns()...)...)
	l = append(l, dialectLimits("blind",
		column{"subscriptions", "routing keys per connection", func(l *relay.DialectLimits) any { return &l.Groups }},
		column{"aliases", "live aliases created by the rotations of one connection", func(l *relay.DialectLimits) any { return &l.Aliases }},
		column{"alias-chain", "successive rotations of one routing key within blind-rotate-grace", func(l *relay.DialectLimits) any { return &l.AliasChain }},
		column{"outbox-messages", "frames waiting for one connection before it is closed", func(l *relay.DialectLimits) any { return &l.OutboxMessages }},
		column{"outbox-bytes", "the same in bytes", func(l *relay.DialectLimits) any { return &l.OutboxBytes }},
	)...)
	return append(l,
		limit{"blind-key-bytes", "size of a routing key", func(l *Limits) any { return &l.blind.KeyBytes }},
		limit{"blind-rotate-grace", "how long a rotated routing key leads to its successor", func(l *Limits) any { return &l.blind.Grace }},
	)
}

func mailboxLimits() []limit {
	return dialectLimits("mailbox",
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
		{"unready-connections", "open connections that have not logged in", func(l *Limits) any { return &l.Relay.Unready }},
		{"takeover-burst", "sessions that may replace one another at an address in quick succession", func(l *Limits) any { return &l.Relay.TakeoverBurst }},
		{"takeover-interval", "interval between replacements after that", func(l *Limits) any { return &l.Relay.TakeoverInterval }},
		{"write-timeout", "time without progress in a write before the connection is closed", func(l *Limits) any { return &l.Relay.WriteTimeout }},
		{"outbox-messages", "messages waiting in memory for one connection before they go to the inbox", func(l *Limits) any { return &l.Relay.OutboxMessages }},
		{"outbox-bytes", "the same in bytes", func(l *Limits) any { return &l.Relay.OutboxBytes }},
		{"window-messages", "delivered messages that a client may leave unacknowledged, if it acknowledges messages", func(l *Limits) any { return &l.Relay.WindowMessages }},
		{"window-bytes", "the same in bytes", func(l *Limits) any { return &l.Relay.WindowBytes }},
		{"ack-timeout", "time without an acknowledgement before such a message is also stored", func(l *Limits) any { return &l.Relay.AckTimeout }},
		{"control-bytes", "bytes of replies waiting for one connection before it is closed", func(l *Limits) any { return &l.Relay.ControlBytes }},
		{"endpoints", "channel endpoints that one session may bind", func(l *Limits) any { return &l.Relay.Endpoints }},
		{"endpoint-bytes", "memory for channel frames waiting for one connection before some are dropped", func(l *Limits) any { return &l.Relay.EndpointBytes }},
		{"flush-bytes", "bytes of a stored backlog in memory at a time, per connection", func(l *Limits) any { return &l.Relay.FlushBytes }},
		{"transit-bytes", "memory for messages that are being received or wait to be sent, in total; by default at most an eighth of the memory", func(l *Limits) any { return &l.Relay.TransitBytes }},
		{
			"store-bytes",
			"bytes of stored messages in total; by default a third of the memory up to 1 GiB with --memory, or else 64 GiB",
			func(l *Limits) any { return &l.storeBytes },
		},
		{
			"store-messages",
			"stored messages in total, on disk, where a log counts as one; " +
				"by default one per 2.5 KiB of memory, up to 4 million",
			func(l *Limits) any { return &l.storeMessages },
		},
		{
			"store-reserve-bytes",
			"disk space kept free; by default an eighth of the disk up to 128 MiB",
			func(l *Limits) any { return &l.storeReserve },
		},
		{
			"state-bytes",
			"bytes of cards, aliases and blocks, with --memory; by default at most a sixteenth of the memory",
			func(l *Limits) any { return &l.Relay.StateBytes },
		},
		{"retained-values", "retained values in total; a quarter of them for one publisher; by default at most one per 8 KiB of memory", func(l *Limits) any { return &l.Relay.RetainedValues }},
		{"retained-bytes", "the same in bytes; by default at most an eighth of the memory", func(l *Limits) any { return &l.Relay.RetainedBytes }},
		{"log-entries", "entries in one log of a group", func(l *Limits) any { return &l.Relay.LogEntries }},
		{"log-bytes", "the same in bytes", func(l *Limits) any { return &l.Relay.LogBytes }},
		{"log-ttl", "how long an entry of a log is stored; by default 90 days with --memory",
			func(l *Limits) any { return &l.Relay.LogTTL }},
		{"file-bytes", "size of one stored file", func(l *Limits) any { return &l.Relay.FileBytes }},
		{"file-ttl", "the longest that a file is stored; by default 90 days with --memory; 0 turns files off",
			func(l *Limits) any { return &l.Relay.FileTTL }},
		{
			"file-store-bytes",
			"bytes of stored files in total; " +
				"by default half of the disk, 64 GiB with --files, or with --memory a sixteenth of the memory up to 1 GiB",
			func(l *Limits) any { return &l.Relay.FileStoreBytes },
		},
		{
			"public-file-byte-rate", "bytes per second that one source downloads with --public-file-links",
			func(l *Limits) any { return &l.Relay.PublicFileByteRate },
		},
		{
			"public-file-total-byte-rate", "the same for all sources together; keep it below what the server's network can send",
			func(l *Limits) any { return &l.Relay.PublicFileTotalByteRate },
		},
		{"push-bytes", "memory for push subscriptions, of which each takes about 3 KiB, for up to eight devices of a key; by default at most a sixteenth of the memory", func(l *Limits) any { return &l.Relay.PushBytes }},
		{
			"record-bytes",
			"room for the records of all identities; by default at most a quarter of the memory, or a 64th with --memory",
			func(l *Limits) any { return &l.Relay.RecordBytes },
		},
		{"guests", "guests of one listed key or token, with --guests", func(l *Limits) any { return &l.Relay.Guests }},
		{"aliases", "rotated routing keys that lead to others", func(l *Limits) any { return &l.Relay.Aliases }},
		{"purge-interval", "interval between purges of expired messages", func(l *Limits) any { return &l.Relay.PurgeInterval }},
		{"hook-timeout", "time a policy may take to decide", func(l *Limits) any { return &l.Relay.HookTimeout }},
	}
}

// LimitNames returns the names that --limit accepts.
func LimitNames() (names []string) {
	for _, l := range limitTable() {
		names = append(names, l.name)
	}
	return names
}
