package relay

import (
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Realm, Address and ID are aliases of the types in package inbox.
type (
	Realm   = inbox.Realm
	Address = inbox.Address
	ID      = inbox.ID
)

// Realms in use. Realm numbers are persisted, so they must never be reassigned.
// Within a realm, addresses, groups, topics and games have separate name spaces.
const (
	RealmBrep    Realm = 1 // addresses are Ed25519 keys, 32 bytes
	RealmJSON    Realm = 2 // UTF-8
	RealmBlind   Realm = 3 // groups only: routing keys
	RealmMailbox Realm = 4 // addresses are Ed25519 keys, 32 bytes
	RealmNative  Realm = 5 // groups, topics and games of sessions whose addresses are of RealmBrep
	RealmLog     Realm = 6 // the logs and rosters of groups; names are the 32-byte ids of docs/spec/logs.md
	RealmFile    Realm = 7 // stored files, only in calls of the Policy; names are the 16-byte ids of docs/spec/files.md

	// In these realms, an inbox is named by a key, and belongs to that key's pool; see docs/spec/pools.md.
	RealmDead     Realm = poolstore.RealmDead     // 8: the pool's dead jobs
	RealmFinished Realm = poolstore.RealmFinished // 9: the pool's record of finished jobs
)

// A Message is a message in a dialect's wire format, with its routing metadata. Its fields are
// documented at [github.com/sotto-relay/sotto/relay/msg.Message].
type Message = msg.Message

// Aliases of the types in package [msg].
type (
	Status     = msg.Status     // what became of a message
	Outcome    = msg.Outcome    // the result of sending a message
	Receipt    = msg.Receipt    // the final outcome of a message that was Pending
	Notice     = msg.Notice     // an event reported to a session
	NoticeKind = msg.NoticeKind // what a Notice is about
)

// Statuses; see [msg.Status].
const (
	Refused   = msg.Refused
	Delivered = msg.Delivered
	Stored    = msg.Stored
	Pending   = msg.Pending
)

// Kinds of notices; see [msg.NoticeKind].
const (
	NoticeWaiting      = msg.NoticeWaiting
	NoticeMatched      = msg.NoticeMatched
	NoticeGap          = msg.NoticeGap
	NoticeGroupGap     = msg.NoticeGroupGap
	NoticeAcknowledged = msg.NoticeAcknowledged
	NoticeStored       = msg.NoticeStored
	NoticeExpired      = msg.NoticeExpired
	NoticeDropped      = msg.NoticeDropped
	NoticeOnline       = msg.NoticeOnline
	NoticeOffline      = msg.NoticeOffline
	NoticeRoster       = msg.NoticeRoster
)
