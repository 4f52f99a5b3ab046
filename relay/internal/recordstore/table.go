// Package recordstore keeps the records of identities in a relay's State (docs/spec/records.md). It knows only
// their blinded names, versions and sizes.
//
// Every node of a cluster watches the records' indexes in the State, for the totals and for the changes to announce.
package recordstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

const renewStep = 7 * 24 * time.Hour // a login that would gain less writes nothing

// A Key is the public key of an identity.
type Key = [32]byte

// A Source is the pseudonym of a network address. Zero has no limit of its own.
type Source = [8]byte

// NetworkOf returns the /48 of an IPv6 source, since one customer of a provider often has all of that. For any other source,
// the result is not valid.
func NetworkOf(source netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(source.Addr(), 48).Masked()
}

// Errors of Put. Their texts are meant for the peer.
var (
	ErrConflict = errors.New("the record has another version")
	ErrQuota    = errors.New("a key can have at most 64 records, with 256 KiB in all")
	ErrFull     = errors.New("the relay has no room for more records; its operator can raise the limit record-bytes")
	ErrShare    = errors.New("this address has used its share of the room for records; the operator can raise record-bytes")

	ErrNetworkShare = errors.New("this IPv6 /48 has used its share of the room for records; the operator can raise record-bytes")
)

// A Table holds the records of all keys. It is safe for concurrent use, after Load has been called.
type Table struct {
	state  inbox.State
	log    *slog.Logger
	locks  statelock.Locks
	ledger ledger
}

// NewTable returns a table whose records may take limit bytes of the State.
func NewTable(state inbox.State, limit int64, log *slog.Logger) *Table {
	return &Table{state: state, log: log, ledger: ledger{limit: limit, listeners: make(map[Key][]*Listener)}}
}

// Load reads the indexes.
func (t *Table) Load(ctx context.Context, read mirror.Reader) error {
	t.ledger.reset()
	return read(ctx, IndexBucket, t.apply)
}

func (t *Table) apply(item inbox.Item, deleted bool) {
	if len(item.Key) != len(Key{}) {
		return
	}
	key := Key([]byte(item.Key))
	if deleted {
		t.ledger.set(key, summary{})
		return
	}
	x, err := decodeIndex(item.Value)
	if err != nil {
		t.log.Warn("cannot read a key's records; they are kept, but not served", "key", fmt.Sprintf("%x", key), "err", err)
		return
	}
	t.ledger.set(key, x.summary())
}

// Totals returns the number of keys that have records, and what those count against the limit.
func (t *Table) Totals() (keys int, bytes int64) { return t.ledger.totals() }

// Listen has l told of changes to a key's records until stop is called.
func (t *Table) Listen(key Key, l *Listener) (stop func()) {
	t.ledger.listen(key, l)
	return func() { t.ledger.stopListening(key, l) }
}

// List returns the versions of a key's records, as of all writes that have been answered or announced.
func (t *Table) List(ctx context.Context, key Key) (map[recordwire.ID]recordwire.Version, error) {
	announced, _ := t.ledger.get(key)
	x, err := t.readIndex(ctx, key)
	if err == nil && x.Serial != announced.serial { // in a cluster, a change can be announced before it can be read
		err = t.withIndex(ctx, key, func(_ context.Context, current *index) error {
			x = current
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	versions := make(map[recordwire.ID]recordwire.Version)
	for id, e := range x.Records {
		versions[id] = e.Version
	}
	return versions, nil
}

// Get returns a record, or the zero Version if there is none.
func (t *Table) Get(ctx context.Context, key Key, id recordwire.ID) (v recordwire.Version, data []byte, err error) {
	err = t.withIndex(ctx, key, func(ctx context.Context, x *index) (err error) {
		e, ok := x.Records[id]
		if !ok {
			return nil
		}
		v = e.Version
		data, ok, err = t.state.Get(ctx, DataBucket, dataKey(key, id, v))
		if !ok {
			data = []byte{0} // the content is lost, and a client replaces what it cannot open
		}
		return err
	})
	return v, data, err
}

// A Writer describes the session that calls Put.
type Writer struct {
	Key      Key
	Source   Source
	Network  Source               // the pseudonym of NetworkOf, or zero
	Listener *Listener            // may be nil
	MayAdd   func(bytes int) bool // whether the State has room for the session's source
}

// Put carries out a put_record. It fails with one of the errors above, inbox.ErrStorageFull or an error of the State.
func (t *Table) Put(ctx context.Context, w Writer, put *recordwire.Message) error {
	return t.withIndex(ctx, w.Key, func(ctx context.Context, x *index) error {
		switch x.Records[put.ID].Version {
		case put.Version: // the request is repeated
			if announced, _ := t.ledger.get(w.Key); announced.serial != x.Serial { // the write may have reported an error
				return t.writeIndex(ctx, w.Key, x)
			}
			return nil
		case put.Replaces:
		default:
			return ErrConflict
		}
		err := t.enter(x, w, put)
		if err != nil {
			return err
		}
		if len(put.Data) > 0 {
			err = t.state.Put(ctx, DataBucket, dataKey(w.Key, put.ID, put.Version), put.Data)
			if err != nil {
				return err
			}
		}
		t.ledger.expect(w.Listener, x.Serial)
		defer t.ledger.expect(w.Listener, 0)
		err = t.writeIndex(ctx, w.Key, x)
		// A content that fails to be deleted does no harm, and goes with the key's other records.
		switch {
		case errors.Is(err, inbox.ErrStorageFull): // after any other error, the index may have been written
			_ = t.state.Delete(ctx, DataBucket, dataKey(w.Key, put.ID, put.Version))
		case err == nil && put.Replaces != recordwire.Version{}:
			_ = t.state.Delete(ctx, DataBucket, dataKey(w.Key, put.ID, put.Replaces))
		}
		return err
	})
}

// enter changes an index in memory, and checks the limits. Only growth can be refused, and it moves all of the
// key's records to the writer's source.
func (t *Table) enter(x *index, w Writer, put *recordwire.Message) error {
	old := x.summary()
	x.Serial++
	x.Renewed = time.Now().Unix()
	if len(x.Records) == 0 {
		x.Created = x.Renewed
	}
	x.Records[put.ID] = entry{Version: put.Version, Size: len(put.Data)}
	if len(put.Data) == 0 {
		delete(x.Records, put.ID)
	}
	growth := x.summary().cost - old.cost
	if growth <= 0 {
		return nil
	}
	if len(x.Records) > recordwire.MaxRecords || x.size() > recordwire.MaxTotal {
		return ErrQuota
	}
	x.Source = w.Source
	x.Network = w.Network
	err := t.ledger.checkRoom(old, x.summary())
	if err == nil && !w.MayAdd(int(growth)) {
		return inbox.ErrStorageFull
	}
	return err
}

// Renew is called at each login, and extends the life of the key's records.
func (t *Table) Renew(ctx context.Context, key Key) error {
	s, ok := t.ledger.get(key)
	if !ok || s.age() < renewStep {
		return nil
	}
	return t.withIndex(ctx, key, func(ctx context.Context, x *index) error {
		if len(x.Records) == 0 {
			return nil
		}
		x.Renewed = time.Now().Unix()
		return t.writeIndex(ctx, key, x)
	})
}

// Erase deletes all records of a key.
func (t *Table) Erase(ctx context.Context, key Key) error {
	return t.locked(ctx, key, func(ctx context.Context) error { return t.erase(ctx, key) })
}

// erase deletes the index last, so that a failure leaves nothing that would never expire.
func (t *Table) erase(ctx context.Context, key Key) error {
	for item, err := range t.state.Range(ctx, DataBucket, string(key[:])) {
		if err != nil {
			return err
		}
		if !strings.HasPrefix(item.Key, string(key[:])) {
			break
		}
		err = t.state.Delete(ctx, DataBucket, item.Key)
		if err != nil {
			return err
		}
	}
	return t.writeIndex(ctx, key, newIndex())
}

// Sweep deletes the records of the keys that have not logged in for lifetime.
func (t *Table) Sweep(ctx context.Context, lifetime time.Duration) error {
	unused, connected := t.ledger.due(lifetime)
	for _, key := range connected {
		err := t.Renew(ctx, key)
		if err != nil {
			return err
		}
	}
	_, err := t.eraseUnused(ctx, unused, lifetime, false)
	return err
}

// eraseUnused deletes the records of those keys that still have not logged in for lifetime. A dry run only counts them.
func (t *Table) eraseUnused(ctx context.Context, keys []Key, lifetime time.Duration, dryRun bool) (erased Usage, err error) {
	for _, key := range keys {
		err := t.withIndex(ctx, key, func(ctx context.Context, x *index) error {
			s := x.summary()
			if s.age()-renewStep <= lifetime {
				return nil
			}
			if !dryRun {
				if err := t.erase(ctx, key); err != nil {
					return err
				}
			}
			if len(x.Records) > 0 { // otherwise another node has already erased them
				erased = Usage{Keys: erased.Keys + 1, Bytes: erased.Bytes + s.cost}
			}
			return nil
		})
		if err != nil {
			return erased, err
		}
	}
	return erased, nil
}

func (t *Table) locked(ctx context.Context, key Key, f func(context.Context) error) error {
	return t.locks.Do(ctx, t.state, IndexBucket, string(key[:]), f)
}

// withIndex calls f with a key's index, while no other session on any node changes it.
func (t *Table) withIndex(ctx context.Context, key Key, f func(context.Context, *index) error) error {
	return t.locked(ctx, key, func(ctx context.Context) error {
		x, err := t.readIndex(ctx, key)
		if err != nil {
			return err
		}
		return f(ctx, x)
	})
}

func (t *Table) readIndex(ctx context.Context, key Key) (*index, error) {
	value, ok, err := t.state.Get(ctx, IndexBucket, string(key[:]))
	if err != nil {
		return nil, err
	}
	if !ok {
		return newIndex(), nil
	}
	return decodeIndex(value)
}

// writeIndex deletes an index that has no records.
func (t *Table) writeIndex(ctx context.Context, key Key, x *index) error {
	item := inbox.Item{Key: string(key[:])}
	if len(x.Records) > 0 {
		item.Value, _ = json.Marshal(x) // all its fields can be encoded
	}
	return mirror.Write(ctx, t.state, IndexBucket, item, t.apply)
}
