package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
	"github.com/sotto-relay/sotto/transport"
)

// recordDevice starts a secondary client of the first identity. store may be nil.
func (r *rig) recordDevice(store inbox.State, options ...func(*Config)) *Client {
	c := r.client(testenv.NumberedIdentity(1), allOf(func(c *Config) { c.Store, c.Secondary = store, true }, allOf(options...)))
	synctest.Wait()
	return c
}

// restartOnState restarts the relay on a State, and waits for the clients to return.
func (r *rig) restartOnState(state inbox.State) {
	r.stop()
	r.state = state
	r.start()
	time.Sleep(time.Minute)
}

// backUpRecords returns a State that has only the relay's present records.
func (r *rig) backUpRecords() inbox.State {
	backup := inbox.NewMemoryState(nil)
	for _, bucket := range []string{recordstore.IndexBucket, recordstore.DataBucket} {
		for item, err := range r.server.State.Range(r.t.Context(), bucket, "") {
			require.NoError(r.t, err)
			require.NoError(r.t, backup.Put(r.t.Context(), bucket, item.Key, item.Value))
		}
	}
	return backup
}

func setRecord(ctx context.Context, c *Client, name, data string) error {
	return c.UpdateRecord(ctx, name, func([]byte) ([]byte, error) { return []byte(data), nil })
}

func readRecord(t *testing.T, c *Client, name string) string {
	t.Helper()
	data, err := c.ReadRecord(t.Context(), name)
	require.NoError(t, err)
	return string(data)
}

// A recordTap counts a client's requests about records, and can make the relay seem to deny them.
type recordTap struct {
	requests atomic.Int32
	isDenied atomic.Bool

	beforePut atomic.Pointer[func()] // called once, before the next put_record is sent
}

func (tap *recordTap) option(c *Config) {
	dial := c.Dial
	c.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return recordTapConn{filteredConn{conn, tap.filter}, tap}, nil
	}
}

func (tap *recordTap) filter(f *frame.Brep) bool {
	if tap.isDenied.Load() {
		f.Payload = bytes.Replace(f.Payload, []byte(`,"records"`), nil, 1)
		f.Payload = bytes.Replace(f.Payload, []byte(`"unavailable":{`), []byte(`"unavailable":{"records":"no",`), 1)
	}
	return true
}

type recordTapConn struct {
	transport.Conn
	tap *recordTap
}

func (c recordTapConn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	for _, msg := range msgs {
		if frame.Type(msg[frame.BrepTypeOffset]) == frame.TypeRequest && bytes.Contains(msg, []byte(`_record`)) {
			c.tap.requests.Add(1)
		}
		if bytes.Contains(msg, []byte(`"put_record"`)) {
			hook := c.tap.beforePut.Swap(nil)
			if hook != nil {
				(*hook)()
			}
		}
	}
	return c.Conn.Write(k, msgs)
}

func TestConcurrentUpdatesOfARecord(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		appendTo := func(c *Client, letter byte) {
			change := func(old []byte) ([]byte, error) { return append(old, letter), nil }
			assert.NoError(t, c.UpdateRecord(t.Context(), "list", change))
		}
		var tap recordTap
		phone, laptop := r.recordDevice(nil, tap.option), r.recordDevice(nil)
		tap.beforePut.Store(new(func() { appendTo(laptop, 'a') }))
		appendTo(phone, 'b')
		require.Equal(t, "ab", readRecord(t, r.recordDevice(nil), "list"))
	})
}

func TestWhatRecordsCost(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var tap recordTap
		var writes atomic.Int32
		store := hookedState{inbox.NewMemoryState(nil), func(bucket string) error {
			if strings.HasPrefix(bucket, "client/records/") {
				writes.Add(1)
			}
			return nil
		}}
		c := r.recordDevice(store, tap.option)
		time.Sleep(time.Hour)
		require.Zero(t, tap.requests.Load(), "a client that uses no records")
		require.NoError(t, setRecord(t.Context(), c, "a", "1"))
		require.NoError(t, c.Close())

		tap.requests.Store(0)
		c = r.recordDevice(store, tap.option)
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, tap.requests.Load(), "a login")
		require.NoError(t, setRecord(t.Context(), c, "a", "1"))
		require.EqualValues(t, 2, tap.requests.Load(), "an update that changes nothing")
		require.EqualValues(t, 1, writes.Load())
	})
}

func TestDevicesRestoreRecords(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		phoneStore := inbox.NewMemoryState(nil)
		phone := r.recordDevice(phoneStore)
		require.NoError(t, setRecord(t.Context(), phone, "changed", "old"))
		require.NoError(t, setRecord(t.Context(), phone, "deleted", "old"))
		backup := r.backUpRecords()
		require.NoError(t, setRecord(t.Context(), phone, "changed", "new"))
		require.NoError(t, setRecord(t.Context(), phone, "added", "new"))
		require.NoError(t, phone.DeleteRecord(t.Context(), "deleted"))
		require.NoError(t, phone.Close())

		damaged := r.backUpRecords()
		for item, err := range damaged.Range(t.Context(), recordstore.DataBucket, "") {
			require.NoError(t, err)
			require.NotContains(t, item.Key+string(item.Value), "changed")
			require.NoError(t, damaged.Delete(t.Context(), recordstore.DataBucket, item.Key))
		}
		r.restartOnState(damaged)
		job := r.recordDevice(nil)
		require.Empty(t, readRecord(t, job, "added"))
		require.NoError(t, setRecord(t.Context(), job, "added", "new"), "a damaged record can be replaced")
		require.NoError(t, job.Close())

		for _, state := range []inbox.State{backup, inbox.NewMemoryState(nil)} {
			r.restartOnState(state)
			require.NoError(t, r.recordDevice(phoneStore).Close())
			job := r.recordDevice(nil)
			got := []string{readRecord(t, job, "changed"), readRecord(t, job, "added"), readRecord(t, job, "deleted")}
			require.Equal(t, []string{"new", "new", ""}, got)
			require.NoError(t, job.Close())
		}
	})
}

func TestDivergedRecordsAreMerged(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		union := func(own, theirs []byte) ([]byte, error) {
			return slices.Compact(slices.Sorted(slices.Values(slices.Concat(own, theirs)))), nil
		}
		add := func(c *Client, letter string) {
			c.records.SetMerge("set", union)
			change := func(old []byte) ([]byte, error) { return union(old, []byte(letter)) }
			require.NoError(t, c.records.Update(t.Context(), "set", change))
		}
		var tap recordTap
		phone := r.recordDevice(nil, tap.option)
		add(phone, "a")
		backup := r.backUpRecords()
		add(phone, "b")
		tap.isDenied.Store(true) // keeps the phone from restoring
		r.restartOnState(backup)
		_, err := phone.ReadRecord(t.Context(), "any")
		require.ErrorIs(t, err, ErrNoRecords)
		laptop := r.recordDevice(nil)
		add(laptop, "c")
		require.Equal(t, "ac", string(laptop.records.Cached("set")))

		tap.isDenied.Store(false)
		r.restartOnState(backup)
		require.Equal(t, "abc", string(phone.records.Cached("set")))
		require.Equal(t, "abc", string(laptop.records.Cached("set")))
	})
}

func TestLimitsOfRecords(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		c, ctx := r.recordDevice(nil), t.Context()
		require.ErrorContains(t, setRecord(ctx, c, "", "x"), "name of a record")
		require.ErrorIs(t, setRecord(ctx, c, "large", strings.Repeat("x", 40_001)), ErrTooLarge)
		refusal := errors.New("test")
		require.Equal(t, refusal, c.UpdateRecord(ctx, "a", func([]byte) ([]byte, error) { return nil, refusal }))

		for i := range 80 { // deletions give way to new records
			require.NoError(t, setRecord(ctx, c, fmt.Sprint("brief", i), "x"))
			require.NoError(t, c.DeleteRecord(ctx, fmt.Sprint("brief", i)))
		}
		for i := range 3 {
			require.NoError(t, setRecord(ctx, c, fmt.Sprintf("%0128d", i), strings.Repeat("x", 40_000)))
		}
		require.ErrorIs(t, setRecord(ctx, c, "more", strings.Repeat("x", 8_001)), ErrRecordsFull)
		for i := range maxAppRecords - 3 {
			require.NoError(t, setRecord(ctx, c, fmt.Sprint(i), "x"))
		}
		require.ErrorIs(t, setRecord(ctx, c, "more", "x"), ErrRecordsFull)

		r.limits.RecordBytes = 1
		r.restartOnState(r.backUpRecords())
		require.NoError(t, setRecord(ctx, c, "0", "y"))
		err := setRecord(ctx, c, "0", strings.Repeat("x", 1000))
		require.ErrorIs(t, err, ErrRecordsFull)
		require.ErrorContains(t, err, "record-bytes")
		require.Equal(t, "y", readRecord(t, c, "0"))
	})
}
