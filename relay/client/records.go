package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// The application's part of the identity's records. The rest of the room is left to the Client's own.
const (
	appRecordPrefix  = "app/"
	maxAppRecordName = 128
	maxAppRecords    = 32
	maxAppRecordData = 128_000 // maxAppRecordData limits the data of all these records together.
)

// Errors of the methods for records.
var (
	// ErrNoRecords means that the session has no records, because an invitation's pass has admitted it, or because the
	// relay speaks only handshake v1.
	ErrNoRecords = records.ErrUnsupported

	// ErrRecordsFull means that the application's records have reached their limits, or that the relay has no
	// room. Nothing was written. A record that does not grow can still be changed.
	ErrRecordsFull = records.ErrFull
)

var errRecordName = fmt.Errorf("client: the name of a record must be valid UTF-8 of 1 to %d bytes", maxAppRecordName)

// A Record is a small named value that all devices of an identity share, such as a list of contacts. The relay keeps it
// for 100 years by default, and can read neither the name nor the data. See docs/spec/records.md.
type Record struct {
	Name string
	Data []byte // nil if the record has been deleted
}

func openRecords(ctx context.Context, c *Client, s *store.Store) (*records.Table, error) {
	return records.Open(ctx, records.Config{
		Life: c.life, Identity: c.cfg.Identity, Logger: c.cfg.Logger, Now: c.cfg.Now,
		Stored: s.Records(), Connections: c.connections, Requests: c.requests, RefusalCode: codeOfRefusal,
	})
}

func codeOfRefusal(err error) frame.Code {
	var refused *RefusedError
	if errors.As(err, &refused) {
		return refused.Code
	}
	return 0
}

func isRecordName(name string) bool {
	return name != "" && len(name) <= maxAppRecordName && utf8.ValidString(name)
}

// ReadRecord returns the current data of a [Record], or nil if there is none. It waits for a connection.
func (c *Client) ReadRecord(ctx context.Context, name string) ([]byte, error) {
	if !isRecordName(name) {
		return nil, errRecordName
	}
	data, err := c.records.Read(ctx, appRecordPrefix+name)
	return bytes.Clone(data), err
}

// UpdateRecord replaces the data of a [Record] with the result of change, and returns when the relay has stored that.
// It waits for a connection. old is nil if there is no such record, and empty data deletes it. An error of change is returned.
//
// If another device writes first, change is called again with the newer data. After a lost connection, that may include
// its own earlier result, so it should be idempotent. It must return quickly, and must not call the Client.
//
// A record has at most 40,000 bytes; beyond that, the error is ErrTooLarge. An identity can have 32 records with
// 128,000 bytes in all.
func (c *Client) UpdateRecord(ctx context.Context, name string, change func(old []byte) ([]byte, error)) error {
	if !isRecordName(name) {
		return errRecordName
	}
	name = appRecordPrefix + name
	return c.records.Update(ctx, name, func(old []byte) ([]byte, error) {
		data, err := change(bytes.Clone(old))
		if err != nil || len(data) <= len(old) || len(data) > records.MaxData {
			return data, err
		}
		all, _ := c.records.Watch(appRecordPrefix)
		all[name] = data
		return data, checkAppRecords(all)
	})
}

func checkAppRecords(all map[string][]byte) error {
	total := 0
	for _, data := range all {
		total += len(data)
	}
	if len(all) > maxAppRecords || total > maxAppRecordData {
		return fmt.Errorf("%w: an identity can have %d records with %d bytes in all; delete or shorten one",
			ErrRecordsFull, maxAppRecords, maxAppRecordData)
	}
	return nil
}

// DeleteRecord deletes a [Record] on all devices. It is not an error if there is none. It waits for a connection.
func (c *Client) DeleteRecord(ctx context.Context, name string) error {
	return c.UpdateRecord(ctx, name, func([]byte) ([]byte, error) { return nil, nil })
}

// RecordChanges yields each [Record] of which this device has a copy, even without a connection, and then each one that
// any device creates, changes or deletes. A slow loop gets only the latest data. It ends with one error: that of ctx or
// [Client.Err], or ErrNoRecords.
func (c *Client) RecordChanges(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		var seen map[string][]byte
		for isFirst := true; ; isFirst = false {
			current, changed := c.records.Watch(appRecordPrefix)
			for _, r := range changedRecords(seen, current) {
				if !yield(r, nil) {
					return
				}
			}
			seen = current
			var err error
			if isFirst {
				err = c.records.CheckSupport(ctx)
			}
			if err == nil {
				err = c.awaitRecords(ctx, changed)
			}
			if err != nil {
				yield(Record{}, err)
				return
			}
		}
	}
}

func (c *Client) awaitRecords(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.life.Done():
		return c.Err()
	}
}

// changedRecords returns the differences between two results of records.Table.Watch, in the order of their names.
func changedRecords(before, after map[string][]byte) (changes []Record) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if !bytes.Equal(before[name], after[name]) {
			changes = append(changes, Record{Name: strings.TrimPrefix(name, appRecordPrefix), Data: bytes.Clone(after[name])})
		}
	}
	return changes
}
