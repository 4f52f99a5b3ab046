package service

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type vector struct {
	Name, Data, Subject, Body, Service, Request, Error, As string
	Header                                                 map[string][]string
}

type vectors struct{ Envelopes, Refused, Answers []vector }

func readVectors(t testing.TB) (v vectors) {
	text, err := os.ReadFile("testdata/service.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &v))
	return v
}

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(text)
	require.NoError(t, err)
	return b
}

func TestVectors(t *testing.T) {
	all := readVectors(t)
	for _, v := range all.Envelopes {
		h, body, err := decodeEnvelope(unhex(t, v.Data))
		require.NoError(t, err, v.Name)
		assert.Equal(t, v.Subject, h.Subject, v.Name)
		assert.Equal(t, v.Body, hex.EncodeToString(body), v.Name)
		assert.Len(t, h.Header, len(v.Header), v.Name)
		for name, values := range v.Header {
			assert.Equal(t, values, h.Header.Values(name), v.Name)
		}
		if v.Service == "" {
			assert.Nil(t, h.AnswerTo, v.Name)
			continue
		}
		assert.Equal(t, v.Service, serviceName(h.AnswerTo.process))
		assert.Equal(t, v.Request, hex.EncodeToString(h.AnswerTo.request[:]))
		again, err := encodeEnvelope(h, body)
		require.NoError(t, err)
		assert.Equal(t, v.Data, hex.EncodeToString(again))
	}
	errs := map[string]error{"other": errNoEnvelope, "newer": errNewerEnvelope, "malformed": errMalformed}
	for _, v := range all.Refused {
		_, _, err := decodeEnvelope(unhex(t, v.Data))
		assert.Equal(t, errs[v.As], err, v.Name)
	}
	for _, v := range all.Answers {
		want := result{body: unhex(t, v.Body)}
		var failure error
		if v.Error != "" {
			want = result{err: &RemoteError{Message: v.Error}}
			failure = errors.New(v.Error)
		}
		request, got, ok := decodeAnswer(unhex(t, v.Data))
		require.True(t, ok)
		assert.Equal(t, v.Request, hex.EncodeToString(request[:]))
		assert.Equal(t, want, got)
		assert.Equal(t, v.Data, hex.EncodeToString(encodeAnswer(request, want.body, failure)))
	}
}

func TestInvalidHeadsAreNotSent(t *testing.T) {
	for want, h := range map[string]head{
		"invalid subject":     {Subject: "\xff"},
		"invalid header name": {Subject: "a", Header: http.Header{"a:": {"b"}}},
		"invalid value":       {Subject: "a", Header: http.Header{"A": {"\xff"}}},
		"the limit is 64 KiB": {Subject: "a", Header: http.Header{"A": {strings.Repeat("b", 1<<16)}}},
	} {
		_, err := encodeEnvelope(h, nil)
		assert.ErrorContains(t, err, want)
	}
}

func FuzzEnvelope(f *testing.F) {
	all := readVectors(f)
	for _, v := range append(all.Envelopes, all.Refused...) {
		f.Add(unhex(f, v.Data))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		h, body, err := decodeEnvelope(data)
		if err != nil || len(data) > 8<<10 { // escapes could make a larger head too large
			return
		}
		encoded, err := encodeEnvelope(h, body)
		require.NoError(t, err)
		again, sameBody, err := decodeEnvelope(encoded)
		require.NoError(t, err)
		require.Equal(t, h, again)
		require.Equal(t, body, sameBody)
	})
}

func FuzzAnswer(f *testing.F) {
	for _, v := range readVectors(f).Answers {
		f.Add(unhex(f, v.Data))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		request, r, ok := decodeAnswer(data)
		if remote, isRemote := errors.AsType[*RemoteError](r.err); isRemote {
			require.True(t, utf8.ValidString(remote.Message))
			require.LessOrEqual(t, len(remote.Message), maxErrorText)
		} else if ok && len(r.body) <= MaxAnswer {
			require.Equal(t, data, encodeAnswer(request, r.body, nil))
		}
	})
}
