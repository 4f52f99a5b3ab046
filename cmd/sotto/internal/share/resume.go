package share

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
)

// The sizes in which a resumingOutput works, in bytes of memory.
const (
	batchSize     = 512 << 10 // so that the hashes of a batch fit into one message
	maxUnanswered = 32        // batches
	pieceOverhead = 128
)

// A resumingOutput holds records back while it asks the receiver which of their blocks it lacks. Each file is
// read once, so what the receiver keeps is exactly what would have been sent.
type resumingOutput struct {
	content *contentWriter
	answer  func() ([]byte, error) // returns the body of the next msgLacks
	waiting []batch                // waiting holds the batches that wait for their answers.
	current batch
}

// A batch is a run of records, and the msgHashes for its blocks.
type batch struct {
	pieces   []piece
	hashes   []byte
	lastPath string // lastPath is the last path in hashes.
	blocks   int
	size     int
}

type piece struct {
	data    []byte
	isBlock bool
}

func (o *resumingOutput) record(record []byte) error { return o.add(piece{data: record}, 0) }

func (o *resumingOutput) block(path string, number int64, data []byte) error {
	b := &o.current
	if path == b.lastPath {
		path = ""
	} else {
		b.lastPath = path
	}
	hash := sha256.Sum256(data)
	b.hashes = binary.BigEndian.AppendUint64(append(b.hashes, hash[:]...), uint64(number))
	b.hashes = append(binary.BigEndian.AppendUint16(b.hashes, uint16(len(path))), path...)
	b.blocks++
	return o.add(piece{bytes.Clone(data), true}, len(path))
}

func (o *resumingOutput) add(p piece, pathSize int) error {
	b := &o.current
	b.pieces = append(b.pieces, p)
	if b.size += len(p.data) + pathSize + pieceOverhead; b.size < batchSize {
		return nil
	}
	return o.advance(maxUnanswered - 1)
}

func (o *resumingOutput) flush() error { return o.advance(0) }

// advance asks about the current batch, and then sends the oldest batches until so many are left.
func (o *resumingOutput) advance(left int) error {
	err := o.content.send(append([]byte{msgHashes}, o.current.hashes...)...)
	o.waiting, o.current = append(o.waiting, o.current), batch{}
	for err == nil && len(o.waiting) > left {
		err = o.send(o.waiting[0])
		o.waiting[0], o.waiting = batch{}, o.waiting[1:]
	}
	return err
}

func (o *resumingOutput) send(b batch) error {
	lacks, err := o.answer()
	if err != nil {
		return err
	}
	if len(lacks) != (b.blocks+7)/8 {
		return errProtocol
	}
	out, block := directOutput{o.content}, 0
	for _, p := range b.pieces {
		switch {
		case !p.isBlock:
			err = out.record(p.data)
		case lacks[block/8]&(1<<(block%8)) != 0:
			err = out.block("", 0, p.data)
		default:
			err = out.record([]byte{recordKeep})
		}
		if err != nil {
			return err
		}
		if p.isBlock {
			block++
		}
	}
	return out.flush() // Without a flush, a long run of kept blocks would show no progress.
}

// lacking returns the msgLacks for the body of a msgHashes.
func lacking(hashes []byte, has func(path string, number int64, hash [sha256.Size]byte) bool) ([]byte, error) {
	const fixed = sha256.Size + 8 + 2
	message, path := []byte{msgLacks}, ""
	for block := 0; len(hashes) > 0; block++ {
		if len(hashes) < fixed {
			return nil, errProtocol
		}
		number, size := binary.BigEndian.Uint64(hashes[sha256.Size:]), fixed+int(binary.BigEndian.Uint16(hashes[fixed-2:]))
		if len(hashes) < size || size > fixed+archive.MaxPath || number >= math.MaxInt64/archive.BlockSize {
			return nil, errProtocol
		}
		if size > fixed {
			path = string(hashes[fixed:size])
		}
		if block%8 == 0 {
			message = append(message, 0)
		}
		if !has(path, int64(number), [sha256.Size]byte(hashes)) {
			message[len(message)-1] |= 1 << (block % 8)
		}
		hashes = hashes[size:]
	}
	return message, nil
}
