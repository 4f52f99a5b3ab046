package share

import (
	"errors"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A contentWriter sends what is written to it in messages of up to chunkSize.
type contentWriter struct {
	send       func(message ...byte) error
	compressor *compressor // nil if the receiver cannot decompress
	message    []byte
}

func newContentWriter(send func(...byte) error, c *compressor) *contentWriter {
	return &contentWriter{send, c, append(make([]byte, 0, 1+chunkSize), msgData)}
}

func (w *contentWriter) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n := min(len(b)-written, cap(w.message)-len(w.message))
		w.message = append(w.message, b[written:written+n]...)
		if written += n; len(w.message) == cap(w.message) {
			err = w.flush()
		}
	}
	return written, err
}

func (w *contentWriter) flush() error {
	message := w.message
	w.message = w.message[:1]
	switch {
	case len(message) == 1:
		return nil
	case w.compressor == nil:
		return w.send(message...)
	}
	message = w.compressor.compress(message)
	start := time.Now()
	err := w.send(message...)
	w.compressor.sent(len(message), time.Since(start))
	return err
}

// A compressor compresses messages for as long as that takes less time than it saves on the link.
type compressor struct {
	encoder     *zstd.Encoder
	buffer      []byte
	rateLimit   func() int64 // rateLimit returns the limit in bytes a second, or 0. The first burst does not reveal that limit.
	sendingTime float64      // sendingTime is how long sending one byte has recently taken, in nanoseconds.
	pause, skip int          // messages to leave as they are: after the latest attempt that did not pay, and from now
}

func newCompressor(rateLimit func() int64) *compressor {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(chunkSize), zstd.WithEncoderCRC(false)) // the options are valid
	// The first messages only fill buffers and tell nothing of the link, so assume 50 MB/s.
	return &compressor{encoder: encoder, rateLimit: rateLimit, sendingTime: 20}
}

// compress returns a msgCompressed for a msgData, or the same message.
func (c *compressor) compress(message []byte) []byte {
	if c.skip > 0 {
		c.skip--
		return message
	}
	start := time.Now()
	c.buffer = c.encoder.EncodeAll(message[1:], append(c.buffer[:0], msgCompressed))
	c.judge(len(message)-len(c.buffer), time.Since(start))
	if len(c.buffer) >= len(message) {
		return message
	}
	return c.buffer
}

// judge doubles the pause for each attempt in a row that did not pay.
func (c *compressor) judge(saved int, took time.Duration) {
	const maxPause = 32
	perByte := c.sendingTime
	if limit := c.rateLimit(); limit > 0 {
		perByte = max(perByte, float64(time.Second)/float64(limit))
	}
	if float64(saved)*perByte > float64(took) {
		c.pause = 0
	} else {
		c.skip, c.pause = c.pause, min(2*c.pause+1, maxPause)
	}
}

// sent updates the average, which covers twice what a channel buffers.
func (c *compressor) sent(size int, took time.Duration) {
	const span = 4 << 20
	c.sendingTime += (float64(took) - c.sendingTime*float64(size)) / span
}

// A contentReader returns the content, and io.EOF only after the sender has declared it complete.
type contentReader struct {
	next   func() (kind byte, body []byte, err error)
	answer func(hashes []byte) error // nil unless the receiver has said that it can resume

	decoder *zstd.Decoder
	buffer  []byte
	rest    []byte
	err     error
}

func (r *contentReader) fill() error {
	for len(r.rest) == 0 && r.err == nil {
		switch kind, body, err := r.next(); {
		case err != nil:
			r.err = err
		case kind == msgData:
			r.rest = body
		case kind == msgCompressed:
			r.rest, r.err = r.decompress(body)
		case kind == msgHashes && r.answer != nil:
			r.err = r.answer(body)
		case kind == msgEnd:
			r.err = io.EOF
		default:
			r.err = errProtocol
		}
	}
	return r.err
}

// decompress returns at most chunkSize bytes.
func (r *contentReader) decompress(frame []byte) ([]byte, error) {
	if r.decoder == nil {
		r.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(chunkSize)) // the options are valid
		r.buffer = make([]byte, 0, chunkSize)
	}
	data, err := r.decoder.DecodeAll(frame, r.buffer)
	if err != nil || len(data) > chunkSize {
		return nil, errors.New("the other side has sent invalid compressed data")
	}
	return data, nil
}

func (r *contentReader) Read(b []byte) (int, error) {
	if err := r.fill(); err != nil {
		return 0, err
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
