package postgres

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/cluster"
)

// A notification is text of at most 7,999 bytes, so an event travels as chunks of the form
//
//	1 FROM EVENT OFFSET SIZE BASE64
//
// 1 is the version and FROM is the sender. EVENT numbers the events of a transaction, because the
// server merges equal notifications. The chunk's bytes belong at OFFSET in a payload of SIZE bytes.
// A SIZE of 0 means that FROM is gone. The server never interleaves the notifications of
// different transactions.
const (
	chunkVersion = "1"
	chunkSize    = 5925 // 7,900 characters, which leaves room for the longest header
	maxPayload   = 64 << 20
)

// appendChunks appends the notifications of an event. An empty payload stands for Gone.
func appendChunks(chunks []string, from cluster.NodeID, event int, payload []byte) []string {
	var text []byte
	for offset := 0; offset == 0 || offset < len(payload); offset += chunkSize {
		text = fmt.Appendf(text[:0], "%s %d %d %d %d ", chunkVersion, from, event, offset, len(payload))
		text = base64.StdEncoding.AppendEncode(text, payload[offset:min(offset+chunkSize, len(payload))])
		chunks = append(chunks, string(text))
	}
	return chunks
}

// An assembler turns notifications into events. It ignores those that are malformed or out of place.
type assembler struct {
	header  chunkHeader // header is the header that the next chunk of payload must have.
	payload []byte
}

type chunkHeader struct{ from, event, offset, size int64 }

func parseChunk(text string) (h chunkHeader, data string, ok bool) {
	if text, ok = strings.CutPrefix(text, chunkVersion+" "); !ok {
		return h, "", false
	}
	for _, field := range []*int64{&h.from, &h.event, &h.offset, &h.size} {
		number, rest, found := strings.Cut(text, " ")
		n, err := strconv.ParseUint(number, 10, 63)
		if !found || err != nil {
			return h, "", false
		}
		*field, text = int64(n), rest
	}
	return h, text, h.from > 0 && h.size <= maxPayload
}

// add returns the event that a notification completes, if any.
func (a *assembler) add(text string) (cluster.Event, bool) {
	h, data, ok := parseChunk(text)
	if !ok || h.offset != 0 && h != a.header {
		return cluster.Event{}, false
	}
	payload := a.payload
	*a = assembler{}
	if h.offset == 0 {
		payload = nil
	} else if cap(payload)-len(payload) < chunkSize {
		// SIZE alone does not decide how much is allocated.
		payload = slices.Grow(payload, min(int(h.size-h.offset), 15*len(payload)))
	}
	payload, err := base64.StdEncoding.AppendDecode(payload, []byte(data))
	if err != nil || int64(len(payload)) != min(h.offset+chunkSize, h.size) {
		return cluster.Event{}, false
	}
	if h.offset = int64(len(payload)); h.offset < h.size {
		*a = assembler{h, payload}
		return cluster.Event{}, false
	}
	return cluster.Event{From: cluster.NodeID(h.from), Payload: payload, Gone: h.size == 0}, true
}
