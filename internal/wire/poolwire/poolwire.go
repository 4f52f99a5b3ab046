// Package poolwire holds the frames and requests of pools (spec pools.md).
package poolwire

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/frame"
)

// WaitsEvent is the notice that another session reads the key's letters.
const WaitsEvent = "pool_waits"

// MaxDelay is the longest time for which a job can be postponed.
const MaxDelay = 7 * 24 * time.Hour

// Backoff returns the default delay after a failed attempt. Attempts are numbered from 1.
func Backoff(attempt int) time.Duration {
	delay := time.Second
	for n := 1; n < attempt && delay < time.Hour; n++ {
		delay *= 4
	}
	return min(delay, time.Hour)
}

const (
	keySize     = 32
	payloadSize = keySize + 5 // of both frames

	flagDiscarded = 1 << 0
)

// A Job is the payload of a JOB frame.
type Job struct {
	Sender    [keySize]byte
	Attempt   uint32
	Discarded bool // it repeats a job that was discarded
}

// Append appends the encoding of j.
func (j Job) Append(b []byte) []byte {
	var flags uint8
	if j.Discarded {
		flags = flagDiscarded
	}
	b = append(b, j.Sender[:]...)
	b = binary.BigEndian.AppendUint32(b, j.Attempt)
	return append(b, flags)
}

// DecodeJob decodes the payload of a JOB frame.
func DecodeJob(b []byte) (Job, error) {
	if len(b) != payloadSize {
		return Job{}, fmt.Errorf("JOB of %d bytes: %w", len(b), frame.ErrMalformed)
	}
	return Job{
		Sender:    [keySize]byte(b),
		Attempt:   binary.BigEndian.Uint32(b[keySize:]),
		Discarded: b[payloadSize-1]&flagDiscarded != 0,
	}, nil
}

// An Op is the operation of a WORK frame.
type Op uint8

// The operations. Each comment says what Work.Value holds for that operation.
const (
	Take    Op = 1 // how many unanswered jobs the worker wants
	Leave   Op = 2
	Return  Op = 3
	Fail    Op = 4 // the delay in ms
	Discard Op = 5
	Bury    Op = 6 // a Reason
)

// A Reason says why a job is dead. The numbers are stored, so they must not change.
type Reason uint8

// Reasons.
const (
	Exhausted  Reason = 1
	Unreadable Reason = 2
	NotSealed  Reason = 3
	TooLarge   Reason = 4
)

// Work is the payload of a WORK frame.
type Work struct {
	Sender [keySize]byte
	Op     Op
	Value  uint32
}

// Append appends the encoding of w.
func (w Work) Append(b []byte) []byte {
	b = append(b, w.Sender[:]...)
	b = append(b, byte(w.Op))
	return binary.BigEndian.AppendUint32(b, w.Value)
}

// DecodeWork decodes the payload of a WORK frame.
func DecodeWork(b []byte) (Work, error) {
	if len(b) != payloadSize {
		return Work{}, fmt.Errorf("WORK of %d bytes: %w", len(b), frame.ErrMalformed)
	}
	return Work{Sender: [keySize]byte(b), Op: Op(b[keySize]), Value: binary.BigEndian.Uint32(b[keySize+1:])}, nil
}
