package protocol

import "math/bits"

const minRing = 1 << 10

// A ring holds the bytes of a stream from offset head up to offset tail. It grows as needed.
type ring struct {
	buf        []byte // its length is zero or a power of two
	head, tail uint64
}

func (r *ring) len() int { return int(r.tail - r.head) }

// slices returns the n bytes at offset, which may wrap around.
func (r *ring) slices(offset uint64, n int) (first, second []byte) {
	if n == 0 {
		return nil, nil
	}
	first = r.buf[offset&uint64(len(r.buf)-1):]
	if n <= len(first) {
		return first[:n], nil
	}
	return first, r.buf[:n-len(first)]
}

// write appends p at the tail.
func (r *ring) write(p []byte) {
	if size := r.len() + len(p); size > len(r.buf) {
		first, second := r.slices(r.head, r.len())
		r.buf, r.tail = make([]byte, max(minRing, 1<<bits.Len(uint(size-1)))), r.head
		r.write(first)
		r.write(second)
	}
	first, second := r.slices(r.tail, len(p))
	copy(second, p[copy(first, p):])
	r.tail += uint64(len(p))
}

// appendTo appends the n bytes at offset to dst.
func (r *ring) appendTo(dst []byte, offset uint64, n int) []byte {
	first, second := r.slices(offset, n)
	return append(append(dst, first...), second...)
}

// release frees the memory of an empty ring.
func (r *ring) release() {
	if r.len() == 0 {
		r.buf = nil
	}
}
