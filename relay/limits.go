package relay

import (
	"math"
	"time"

	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/pubsub"
)

// Limits bounds the resources of a server. A zero field selects the default; it never means
// unlimited.
type Limits struct {
	// WriteTimeout is how long a write may make no progress before the connection
	// is cut as slow. Default 30 s.
	WriteTimeout time.Duration

	// OutboxMessages and OutboxBytes limit the in-memory send queue of one connection.
	// Excess messages go to the inbox. An empty outbox accepts one message even if it is
	// larger. Direct messages over 4 MiB count against TransitBytes only. For direct messages,
	// what a session leaves unused of WindowBytes is added, up to OutboxBytes again. Defaults 1,024 and 1 MiB.
	OutboxMessages int
	OutboxBytes    int

	// WindowMessages and WindowBytes limit the unacknowledged messages of a session that
	// uses Claim.Acks. Defaults 256 and 8 MiB.
	WindowMessages int
	WindowBytes    int

	// AckTimeout is how long such a message may remain unacknowledged before a copy is
	// stored. Default 10 s.
	AckTimeout time.Duration

	// ControlBytes bounds the replies that wait for one connection; beyond it the
	// connection is closed. Default 64 KiB.
	ControlBytes int

	// Endpoints limits the endpoints that one session binds (Port.Bind). EndpointBytes limits the
	// memory of the messages for endpoints that wait for one connection; beyond it they are
	// dropped. Defaults 256 and 8 MiB.
	Endpoints     int
	EndpointBytes int

	// FlushBytes is how much of a backlog is in memory at a time while it is
	// written to its recipient. Default 256 KiB.
	FlushBytes int

	// TransitBytes bounds the memory of the messages that are being read or wait to be written,
	// over all connections. When it is used up, WebSocket and TCP connections wait in the middle
	// of messages over 64 KiB, and connections that hold memory without making progress are
	// closed. One message at a time may exceed it. Default 256 MiB, but a Server defaults to no
	// more than an eighth of the memory limit.
	TransitBytes int64

	// RetainedValues and RetainedBytes limit the retained values of all topics together. One
	// publisher may use a quarter of each. Defaults 100,000 and 256 MiB, but a Server
	// defaults to no more than one value per 8 KiB of the memory limit, and an eighth of it.
	RetainedValues int
	RetainedBytes  int64

	// StateBytes limits the in-memory store that is used if Server.State is nil. Default 1 GiB,
	// but a Server defaults to no more than a sixteenth of the memory limit.
	StateBytes int64

	// LogEntries and LogBytes limit one log of a group, and LogTTL is how long its entries are
	// kept. See docs/spec/logs.md. Defaults 100,000, 64 MiB and 100 years, but a Server whose Inbox is in
	// memory defaults to 90 days.
	LogEntries int
	LogBytes   int64
	LogTTL     time.Duration

	// FileBytes limits the content of one stored file, and FileTTL is the longest that one is kept.
	// Defaults 2 GiB and 100 years, but a Server whose Files are in memory defaults to 90 days.
	FileBytes int64
	FileTTL   time.Duration

	// FileStoreBytes limits all stored files together. By default they get half of the disk space that is free
	// or theirs, or 64 GiB if Server.Files is no blob.Gauge. If it is not durable, they get a sixteenth of the
	// memory limit, up to 1 GiB. A node that keeps them in a durable State gives them 1 GiB.
	FileStoreBytes int64

	// PublicFileByteRate and PublicFileTotalByteRate limit the bytes per second that one [Source], and all together, download
	// without a session; see node.Config.PublicFileLinks. Defaults 4 MiB and 8 MiB, or with Unmetered no limits.
	PublicFileByteRate      float64
	PublicFileTotalByteRate float64

	// PushBytes limits the memory for push subscriptions, of which each takes about 3 KiB. Default 1 GiB,
	// but a Server defaults to no more than a sixteenth of the memory limit.
	PushBytes int64

	// RecordBytes limits the records of all identities in the State (docs/spec/records.md). Default 1 GiB, but a Server
	// defaults to no more than a quarter of the memory limit or, with a State in memory, of StateBytes.
	RecordBytes int64

	// Guests is how many guests one sponsor may have; see Server.AuthenticateSponsor. Default 100.
	Guests int

	// Aliases is how many names of groups may be aliases at a time (Port.Move).
	// Default 100,000.
	Aliases int

	// PurgeInterval is the time between purges of expired entries. Default 1 min.
	PurgeInterval time.Duration

	// HookTimeout limits each call of a Policy function. Default 5 s.
	HookTimeout time.Duration

	// TakeoverBurst and TakeoverInterval limit how often sessions may replace one another at
	// an address: a burst, then one per interval. Defaults 10 and 2 s.
	TakeoverBurst    int
	TakeoverInterval time.Duration

	// Unready limits the number of connections that are not ready yet (see [Port.Ready]).
	// Each can hold DialectLimits.UnreadyBytes plus a few KiB of memory. Default 10,000.
	Unready int

	// Unmetered lifts MessageRate, ByteRate, PublicationRate, SourceConnections, ConnectRate,
	// Groups, Subscriptions and Matches of all dialects, except where Dialects sets them, and one
	// source's share of the room for logs and files. All other limits remain.
	Unmetered bool

	// Dialects override the defaults of dialects, by name.
	Dialects map[string]DialectLimits
}

// DialectLimits holds the limits that differ between dialects. A zero field selects the
// dialect's default or, if it has none, the default given here.
type DialectLimits struct {
	MessageBytes int           // size of a transport message; default 64 KiB
	UnreadyBytes int           // the same, before the session is ready; default 4 KiB
	ReadyTimeout time.Duration // time for a new connection to become ready; default 10 s
	MessageRate  float64       // messages per second per connection; default unlimited
	MessageBurst int           // default one second of MessageRate
	ByteRate     float64       // bytes per second per connection; default unlimited
	ByteBurst    int           // default one second of ByteRate, and at least MessageBytes

	// PublicationRate and PublicationBurst are a second, tighter budget for the messages that a
	// [Throttled] session reports as costly. If Limits.Dialects sets MessageRate but not
	// PublicationRecipients, that is also the default PublicationRate. The burst defaults to MessageBurst.
	PublicationRate  float64
	PublicationBurst int

	// PublicationRecipients makes publications to few recipients cheaper: they count against
	// PublicationRate as one for every so many recipients, and never as more than one each. This
	// applies only while all recipients keep up (see [Paced]), and neither to
	// changes of retained values nor in a cluster. If Limits.Dialects sets MessageRate or
	// PublicationRate, the dialect's default is not used, and every publication counts.
	PublicationRecipients int

	// SourceConnections limits the open connections from one [Source]. ConnectRate limits
	// the total of new connections per second, shared fairly between sources. Defaults 1,000
	// and 500.
	SourceConnections int
	ConnectRate       float64

	// Groups, Subscriptions and Matches limit the groups, topic filters and matchmaking
	// queues of one connection. Defaults 4,096, 100 and 10. GroupMembers limits the size of
	// a group, and is unlimited by default.
	Groups        int
	Subscriptions int
	Matches       int
	GroupMembers  int
	Watches       int // addresses that one connection watches (Port.Watch); default 1,000
	Aliases       int // unexpired aliases per connection (Port.Move); default 64
	AliasChain    int // unexpired aliases that may lead one to the next; default 8

	// ShortFilters is how many short topic filters count as one against Subscriptions. A short
	// filter has at most 48 bytes and two levels. If Limits.Dialects sets Subscriptions, the
	// dialect's default is not used, and every filter counts.
	ShortFilters int

	TopicBytes  int // length of a topic or filter; default 512
	TopicLevels int // levels of a topic or filter; default 32

	OutboxMessages int // these three default to the fields of Limits
	OutboxBytes    int
	ControlBytes   int

	// Inbox quotas. By default, only the store's own bounds apply.
	InboxMessages  int   // entries per recipient
	InboxBytes     int64 // bytes per recipient
	InboxPerSender int   // entries from one sender to one recipient
	SenderTotal    int   // entries from one sender to all recipients
	DropOldest     bool  // a full inbox evicts its oldest entry instead of refusing the new one

	// InboxTTL is the lifetime of an entry, and is unlimited by default. A durable Inbox keeps sealed letters for 100
	// years, unless Limits.Dialects sets an InboxTTL for brep.
	InboxTTL time.Duration

	// InboxSenderBytes limits the bytes from one sender to one recipient; see
	// inbox.Quota.SenderBytes. A dialect's default scales with InboxBytes.
	InboxSenderBytes int64
}

// MaxLimits returns Limits with Unmetered set, for benchmarks and trusted networks.
func MaxLimits() Limits { return Limits{Unmetered: true} }

// unlimited is what Unmetered makes of a limit that has a default.
const unlimited = -1 << 30

// def gives v its default if it has none, or one that makes no sense.
func def[T int | int64 | float64 | time.Duration](v *T, d T) {
	if *v <= 0 && *v != unlimited {
		*v = d
	}
}

// WithDefaults returns a copy of l with defaults in place of zero and negative fields. It
// leaves Dialects unchanged.
func (l Limits) WithDefaults() Limits {
	def(&l.WriteTimeout, 30*time.Second)
	def(&l.OutboxMessages, 1024)
	def(&l.OutboxBytes, 1<<20)
	def(&l.ControlBytes, 64<<10)
	def(&l.WindowMessages, 256)
	def(&l.WindowBytes, 8<<20)
	def(&l.AckTimeout, 10*time.Second)
	def(&l.Endpoints, 256)
	def(&l.EndpointBytes, 8<<20)
	def(&l.FlushBytes, 256<<10)
	def(&l.TransitBytes, 256<<20)
	def(&l.RetainedValues, 100_000)
	def(&l.RetainedBytes, 256<<20)
	def(&l.StateBytes, 1<<30)
	def(&l.LogEntries, 100_000)
	def(&l.LogBytes, 64<<20)
	def(&l.LogTTL, expiry.Lasting)
	def(&l.FileBytes, 2<<30)
	def(&l.FileTTL, expiry.Lasting)
	if !l.Unmetered {
		def(&l.PublicFileByteRate, 4<<20)
		def(&l.PublicFileTotalByteRate, 8<<20)
	}
	def(&l.PushBytes, 1<<30)
	def(&l.RecordBytes, 1<<30)
	def(&l.Guests, 100)
	def(&l.Aliases, 100_000)
	def(&l.PurgeInterval, time.Minute)
	def(&l.HookTimeout, 5*time.Second)
	def(&l.Unready, 10_000)
	def(&l.TakeoverBurst, 10)
	def(&l.TakeoverInterval, 2*time.Second)
	return l
}

// fitMemory returns a copy of l in which the unset limits on stored data have defaults that
// fit into the memory of the process, together with a full inbox.Memory.
func (l Limits) fitMemory() Limits {
	ceiling := Limits{}.WithDefaults()
	def(&l.RetainedValues, int(memlimit.Share(8<<10, int64(ceiling.RetainedValues))))
	def(&l.RetainedBytes, memlimit.Share(8, ceiling.RetainedBytes))
	def(&l.TransitBytes, memlimit.Share(8, ceiling.TransitBytes))
	def(&l.StateBytes, memlimit.Share(16, ceiling.StateBytes))
	def(&l.PushBytes, memlimit.Share(16, ceiling.PushBytes))
	def(&l.RecordBytes, memlimit.Share(4, ceiling.RecordBytes))
	return l
}

// oneSecond returns the burst that a rate fills in a second.
func oneSecond(rate float64) int { return int(math.Ceil(min(rate, math.MaxInt32))) }

// ForDialect returns the effective limits of d: those in l.Dialects, then d's defaults, then
// the general ones. l must be a result of [Limits.WithDefaults].
func (l Limits) ForDialect(d Dialect) DialectLimits {
	r, base := l.Dialects[d.Name()], d.Limits()
	if base.PublicationRate > 0 && r.PublicationRecipients <= 0 {
		def(&r.PublicationRate, r.MessageRate)
	}
	if r.PublicationRate <= 0 && !l.Unmetered {
		def(&r.PublicationRecipients, base.PublicationRecipients)
	}
	if r.Subscriptions <= 0 {
		def(&r.ShortFilters, base.ShortFilters)
	}
	if r.InboxBytes > 0 && base.InboxBytes > 0 && base.InboxSenderBytes < base.InboxBytes {
		share := float64(base.InboxSenderBytes) / float64(base.InboxBytes)
		base.InboxSenderBytes = int64(math.Ceil(share * float64(r.InboxBytes)))
	}
	if l.Unmetered {
		base.MessageRate, base.ByteRate, base.PublicationRate = 0, 0, 0
		base.SourceConnections, base.ConnectRate = unlimited, unlimited
		base.Groups, base.Subscriptions, base.Matches = unlimited, unlimited, unlimited
	}
	def(&r.MessageBytes, base.MessageBytes)
	def(&r.UnreadyBytes, base.UnreadyBytes)
	def(&r.ReadyTimeout, base.ReadyTimeout)
	def(&r.MessageRate, base.MessageRate)
	def(&r.MessageBurst, base.MessageBurst)
	def(&r.ByteRate, base.ByteRate)
	def(&r.ByteBurst, base.ByteBurst)
	def(&r.InboxMessages, base.InboxMessages)
	def(&r.InboxBytes, base.InboxBytes)
	def(&r.InboxPerSender, base.InboxPerSender)
	def(&r.InboxSenderBytes, base.InboxSenderBytes)
	def(&r.SenderTotal, base.SenderTotal)
	def(&r.InboxTTL, base.InboxTTL)
	r.DropOldest = r.DropOldest || base.DropOldest
	def(&r.MessageBytes, 64<<10)
	def(&r.MessageBurst, oneSecond(r.MessageRate))
	def(&r.PublicationRate, base.PublicationRate)
	if r.PublicationRate > 0 {
		def(&r.PublicationBurst, base.PublicationBurst)
		def(&r.PublicationBurst, r.MessageBurst)
		def(&r.PublicationBurst, oneSecond(r.PublicationRate))
	}
	if r.ByteRate > 0 {
		def(&r.ByteBurst, max(oneSecond(r.ByteRate), r.MessageBytes))
	}
	def(&r.UnreadyBytes, 4<<10)
	def(&r.ReadyTimeout, 10*time.Second)
	def(&r.SourceConnections, base.SourceConnections)
	def(&r.SourceConnections, 1000)
	def(&r.ConnectRate, base.ConnectRate)
	def(&r.ConnectRate, 500)
	def(&r.Groups, base.Groups)
	def(&r.Groups, 4096)
	def(&r.Subscriptions, base.Subscriptions)
	def(&r.Subscriptions, 100)
	def(&r.Matches, base.Matches)
	def(&r.Matches, 10)
	def(&r.Watches, base.Watches)
	def(&r.Watches, 1000)
	def(&r.GroupMembers, base.GroupMembers)
	def(&r.TopicBytes, base.TopicBytes)
	def(&r.TopicBytes, pubsub.MaxBytes)
	def(&r.TopicLevels, base.TopicLevels)
	def(&r.TopicLevels, pubsub.MaxLevels)
	def(&r.Aliases, base.Aliases)
	def(&r.Aliases, 64)
	def(&r.AliasChain, base.AliasChain)
	def(&r.AliasChain, 8)
	def(&r.OutboxMessages, base.OutboxMessages)
	def(&r.OutboxMessages, l.OutboxMessages)
	def(&r.OutboxBytes, base.OutboxBytes)
	def(&r.OutboxBytes, l.OutboxBytes)
	def(&r.ControlBytes, base.ControlBytes)
	def(&r.ControlBytes, l.ControlBytes)
	return r
}
