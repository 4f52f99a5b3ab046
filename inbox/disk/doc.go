// Package disk implements a crash-safe [inbox.Store] and [inbox.State] in one directory,
// on top of [Pebble].
//
// [Open] opens or creates the directory. Package inbox shows how to put, read and delete messages.
//
//	db, err := disk.Open("relay-data", nil)
//	if err != nil {
//		return err
//	}
//	defer db.Close()
//	store, state := db.Inbox(), db.State()
//
// A [DB] is safe for concurrent use, and can be the Store of a node.Config. Its store of messages
// has all the optional interfaces and methods that package inbox lists, including DoubtsClock.
//
// A write is acknowledged only after an fsync, which concurrent writers share. This holds
// for the done callback of Put and for the return of Delete, State.Put and State.Delete.
//
// Message data is on disk. Order, quotas and leases are tracked in memory, in an
// [inbox.Index] that [Open] rebuilds in one or two seconds per million entries. It takes
// about 250 bytes per entry, or 700 for a recipient's only entry.
//
// Inboxes in realm 6 with names of 32 bytes are the logs of groups. Only a summary of each is in
// memory, so neither memory nor the time of Open grows with their entries. The order of the entries
// and their IDs are looked up on disk. Quota.SenderTotal does not apply to logs.
//
// A DB does not interpret, compress or encrypt messages. Only one process can have a
// directory open; a second one gets an error that names the first.
//
// After a failed write or fsync, the DB has failed permanently: it writes nothing more,
// all operations return an error, and [DB.Err] reports the cause. It also fails if an
// unreadable table blocks compactions until writes have to stop. A full disk is not a
// failure; see [Options].
//
// [Pebble]: https://github.com/cockroachdb/pebble
package disk
