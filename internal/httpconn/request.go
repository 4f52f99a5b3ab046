package httpconn

import (
	"encoding/binary"
	"net/http"
	"net/url"
	"sync/atomic"
)

// A Request keeps the [Summary] of a request for a long time. An http.Request with its URL and header
// takes over a KiB and is rarely asked for, so it is packed into one buffer until then. The methods
// may be called concurrently, after Keep.
type Request struct {
	packed  []byte // numbers and strings with their lengths, in the order of Keep
	summary atomic.Pointer[http.Request]
}

// Keep records r.
func (k *Request) Keep(r *http.Request) {
	b := appendStrings(make([]byte, 0, 1024), Token(r))
	if u := r.URL; *u != (url.URL{Path: u.Path, RawPath: u.RawPath, RawQuery: u.RawQuery}) {
		k.summary.Store(Summary(r)) // an absolute URL is too rare to be worth packing
	} else {
		b = appendStrings(b, r.Method, r.Proto, r.Host, r.RemoteAddr, r.RequestURI, u.Path, u.RawPath, u.RawQuery)
		b = appendNumber(appendNumber(b, r.ProtoMajor), r.ProtoMinor)
		for name, values := range r.Header {
			b = appendStrings(appendNumber(appendStrings(b, name), len(values)), values...)
		}
	}
	k.packed = append([]byte(nil), b...)
}

// Token returns the [Token] of the request, or "" if none has been kept.
func (k *Request) Token() string {
	if k.packed == nil {
		return ""
	}
	u := unpacker(k.packed)
	return u.string()
}

// Summary returns the same request on every call, or nil if none has been kept.
func (k *Request) Summary() *http.Request {
	if k.packed != nil && k.summary.Load() == nil {
		k.summary.CompareAndSwap(nil, unpack(k.packed))
	}
	return k.summary.Load()
}

func unpack(u unpacker) *http.Request {
	u.string() // the token
	r := &http.Request{
		Method: u.string(), Proto: u.string(), Host: u.string(), RemoteAddr: u.string(), RequestURI: u.string(),
		URL:        &url.URL{Path: u.string(), RawPath: u.string(), RawQuery: u.string()},
		ProtoMajor: u.number(), ProtoMinor: u.number(), Header: make(http.Header),
	}
	for len(u) > 0 {
		name, values := u.string(), make([]string, u.number())
		for i := range values {
			values[i] = u.string()
		}
		r.Header[name] = values
	}
	return r
}

func appendNumber(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendStrings(b []byte, list ...string) []byte {
	for _, s := range list {
		b = append(appendNumber(b, len(s)), s...)
	}
	return b
}

// An unpacker consumes what Keep has written.
type unpacker []byte

func (u *unpacker) number() int {
	n, size := binary.Uvarint(*u)
	*u = (*u)[size:]
	return int(n)
}

func (u *unpacker) string() string {
	n := u.number()
	s := string((*u)[:n])
	*u = (*u)[n:]
	return s
}
