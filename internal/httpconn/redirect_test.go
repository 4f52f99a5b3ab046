package httpconn

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// redirectTo answers every request with a redirect, without a network.
type redirectTo string

func (to redirectTo) RoundTrip(r *http.Request) (*http.Response, error) {
	header := http.Header{"Location": {string(to)}}
	return &http.Response{StatusCode: http.StatusFound, Header: header, Body: http.NoBody, Request: r}, nil
}

func targetOf(t *testing.T, location string) string {
	response, err := WithoutRedirects(&http.Client{Transport: redirectTo(location)}).Get("https://old.example/?token=secret")
	require.NoError(t, err)
	defer response.Body.Close()
	return RedirectOf(response).Target()
}

var redirectTargets = map[string]string{
	"https://me:secret@new.example:8443/sotto/?token=secret#secret": "https://new.example:8443/sotto/",
	"/file/0123456789abcdef0123456789abcdef":                        "https://old.example/file/...",
	"/brep&access_token=secret":                                     "https://old.example/brep...",
	"//new\u202e.example/\u009b2J":                                  "https://new%E2%80%AE.example/...",
	"https://new.example/%zz?token=secret":                          "an unknown address",
	"data:secret":                                                   "an unknown address",
	"":                                                              "an unknown address",
}

func TestRedirectTargetHasNoSecret(t *testing.T) {
	for location, want := range redirectTargets {
		assert.Equal(t, want, targetOf(t, location))
	}
}

func FuzzRedirectTarget(f *testing.F) {
	for location := range redirectTargets {
		f.Add(location)
	}
	f.Fuzz(func(t *testing.T, location string) {
		assert.Regexp(t, `^[ -~]{1,410}$`, targetOf(t, location))
	})
}
