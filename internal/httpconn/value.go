package httpconn

import (
	"net/http"
	"strings"
)

// A Key selects a value of a connection. Package ws exports the type and its constants.
type Key uint8

const (
	RequestKey Key = iota
	TLSKey
	SubprotocolKey
)

// Summary returns a copy of r without its body, context and TLS state. It keeps no buffers of
// net/http alive.
func Summary(r *http.Request) *http.Request {
	return &http.Request{
		Method: r.Method, URL: r.URL, Proto: r.Proto, ProtoMajor: r.ProtoMajor, ProtoMinor: r.ProtoMinor,
		Header: r.Header, Host: r.Host, RemoteAddr: r.RemoteAddr, RequestURI: r.RequestURI,
	}
}

// Token returns the bearer token in the header or query of a request (RFC 6750, sections 2.1 and
// 2.3). It returns "" if there is none, or more than one.
func Token(r *http.Request) string {
	tokens := r.URL.Query()["access_token"]
	for _, v := range r.Header["Authorization"] {
		if scheme, token, ok := strings.Cut(v, " "); ok && strings.EqualFold(scheme, "Bearer") {
			tokens = append(tokens, strings.TrimSpace(token))
		}
	}
	if len(tokens) != 1 {
		return ""
	}
	return tokens[0]
}
