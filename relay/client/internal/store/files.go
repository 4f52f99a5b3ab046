package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
)

// A record of a received file has the key sender 32 ‖ transfer ID 16, and the value
// completion time u64 ms ‖ index of the last part u32 ‖ hash of the header 32.
const (
	fileKeySize   = 32 + 16
	fileValueSize = 8 + 4 + 32
)

// A File describes a transfer that was received completely.
type File struct {
	From      crypto.PublicKey
	Transfer  [16]byte
	LastPart  uint32
	HeaderSum [32]byte

	completed int64 // in Unix milliseconds; set by OpenFiles
}

// Files records completed transfers, so that the next client does not accept them again.
// Errors go to Store.Failed.
type Files struct{ bucket *bucket }

// OpenFiles returns the completed files, oldest first.
func (s *Store) OpenFiles(ctx context.Context) (*Files, []File, error) {
	b := s.bucket(FilesBucket)
	var files []File
	err := b.load(ctx, func(item inbox.Item) error {
		key, value := []byte(item.Key), item.Value
		if len(key) != fileKeySize || len(value) != fileValueSize {
			return ErrRecord
		}
		files = append(files, File{
			From: crypto.PublicKey(key), Transfer: [16]byte(key[32:]),
			completed: int64(binary.BigEndian.Uint64(value)),
			LastPart:  binary.BigEndian.Uint32(value[8:]), HeaderSum: [32]byte(value[12:]),
		})
		return nil
	})
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(a.completed, b.completed) })
	return &Files{b}, files, err
}

// Put records that a file has just been completed.
func (s *Files) Put(f File) {
	value := binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixMilli()))
	value = append(binary.BigEndian.AppendUint32(value, f.LastPart), f.HeaderSum[:]...)
	s.bucket.tryPut(fileKey(f.From, f.Transfer), value)
}

// Delete deletes the record of a file.
func (s *Files) Delete(from crypto.PublicKey, transfer [16]byte) {
	s.bucket.tryDelete(context.Background(), fileKey(from, transfer))
}

func fileKey(from crypto.PublicKey, transfer [16]byte) string {
	return string(from[:]) + string(transfer[:])
}
