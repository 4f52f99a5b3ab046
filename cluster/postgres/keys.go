package postgres

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// maxPlainName is the length of the longest name that is indexed as it is. An index row holds at
// most 2,704 bytes, and names can be longer.
const maxPlainName = 64

// appendName appends a name, or for a long one its start and its hash. The result for a long name
// is longer than any plain name, so the two cannot collide.
func appendName(key []byte, name string) []byte {
	if len(name) <= maxPlainName {
		return append(key, name...)
	}
	sum := sha256.Sum256([]byte(name))
	return append(append(key, name[:maxPlainName+1-len(sum)]...), sum[:]...)
}

// addressKey returns the form in which an address is indexed.
func addressKey(a inbox.Address) []byte {
	key := make([]byte, 0, 2+min(len(a.Name), maxPlainName))
	return appendName(append(key, byte(a.Realm)), a.Name)
}

// lockID returns the number of the advisory lock for a name within a class of names. Advisory
// locks belong to the database, so the number depends on the schema. All nodes must agree on it.
func (db *DB) lockID(class string, name []byte) int64 {
	text := append(make([]byte, 0, 160), db.o.Schema...)
	text = append(append(text, 0), class...)
	sum := sha256.Sum256(append(append(text, 0), name...))
	return int64(binary.BigEndian.Uint64(sum[:]))
}

// setLock returns the lock of a set. That of a Sessions set also guards the inbox of the address.
func (db *DB) setLock(set cluster.Set) int64 {
	return db.lockID("set", append([]byte{byte(set.Kind)}, addressKey(set.Name)...))
}

func (db *DB) inboxLock(to inbox.Address) int64 {
	return db.setLock(cluster.Set{Kind: cluster.Sessions, Name: to})
}

// queueLocks adds a statement that takes advisory locks until the end of the transaction. It sorts
// ids. A transaction that takes all its locks in one such statement, before it writes, cannot
// deadlock on them.
func queueLocks(b *pgx.Batch, ids []int64) {
	slices.Sort(ids)
	b.Queue(`SELECT count(pg_advisory_xact_lock(id)) FROM unnest($1::bigint[]) id`, slices.Compact(ids))
}
