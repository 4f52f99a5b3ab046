package store

import (
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
)

// A journal record has the key number u64, and the value
// version u8 ‖ recipient 32 ‖ creation time u64 ms ‖ awaited receipt u8 ‖ frame.
//
// Version 2 is a list: version u8 ‖ n × (deadline u64 ms, or zero ‖ length u32 ‖ a value of version 1).
const (
	journalVersion = 1
	listVersion    = 2
	journalHead    = 1 + 32 + 8 + 1
)

// The receipts that an Entry can await. They are the values of client.Status.
const (
	UntilHanded = 2
	UntilStored = 3
	UntilRead   = 4
)

// MaxPayload is the largest payload of an Entry.
const MaxPayload = 4 << 20

// An Entry is an outgoing message that has no final receipt yet.
type Entry struct {
	Number   uint64 // Number comes from Journal.Next.
	To       crypto.PublicKey
	Made     time.Time
	Deadline time.Time // Deadline is zero if there is none.
	Until    uint8
	Frame    frame.Brep
}

// encodeEntries returns a record of version 2.
func encodeEntries(entries []*Entry) []byte {
	size := 1
	for _, e := range entries {
		size += 8 + 4 + journalHead + e.Frame.Size()
	}
	w := recordWriter{append(make([]byte, 0, size), listVersion)}
	for _, e := range entries {
		w.time(max(e.Deadline.UnixMilli(), 0))
		w.uint32(uint32(journalHead + e.Frame.Size()))
		w.b = e.appendTo(w.b)
	}
	return w.b
}

// decodeEntries reads a record of either version. All its entries get the number of the record.
func decodeEntries(item inbox.Item, sender crypto.PublicKey) (entries []*Entry, err error) {
	if len(item.Value) < 2 || item.Value[0] != listVersion {
		e, err := decodeEntry(item, sender)
		return []*Entry{&e}, err
	}
	r := newRecordReader(item.Value[1:])
	for len(r.Rest) > 0 {
		deadline := r.time()
		e, err := decodeEntry(inbox.Item{Key: item.Key, Value: r.bytes()}, sender)
		if err != nil || r.Failed || deadline < 0 {
			return nil, ErrRecord
		}
		if deadline > 0 {
			e.Deadline = time.UnixMilli(deadline)
		}
		entries = append(entries, &e)
	}
	return entries, nil
}

// appendTo appends a value of version 1.
func (e *Entry) appendTo(b []byte) []byte {
	b = append(b, journalVersion)
	b = append(b, e.To[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Made.UnixMilli()))
	return e.Frame.Append(append(b, e.Until))
}

func decodeEntry(item inbox.Item, sender crypto.PublicKey) (Entry, error) {
	b := item.Value
	if len(item.Key) != 8 || len(b) < journalHead || b[0] != journalVersion {
		return Entry{}, ErrRecord
	}
	f, err := frame.DecodeBrep(b[journalHead:])
	e := Entry{
		Number: binary.BigEndian.Uint64([]byte(item.Key)),
		To:     crypto.PublicKey(b[1:33]),
		Made:   time.UnixMilli(int64(binary.BigEndian.Uint64(b[33:]))),
		Until:  b[41],
		Frame:  f,
	}
	if err != nil || e.Number == 0 || e.Until < UntilHanded || e.Until > UntilRead || !isJournalFrame(&f, sender) {
		return Entry{}, ErrRecord
	}
	return e, nil
}

// isJournalFrame reports whether a client with this key could have put f into its journal.
func isJournalFrame(f *frame.Brep, sender crypto.PublicKey) bool {
	switch f.Type {
	case frame.TypeData, frame.TypeSignedData, frame.TypeEncryptedData, frame.TypeSealed:
		return f.Sender == sender && f.ID != [16]byte{} && f.Flags&^frame.FlagStore == frame.FlagReceipt && len(f.Payload) <= MaxPayload
	}
	return false
}
