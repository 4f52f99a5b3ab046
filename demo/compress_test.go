package demo_test

import (
	"compress/gzip"
	"io"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCompression(t *testing.T) {
	const accept, browser = "Accept-Encoding", "gzip, deflate, br"
	packed := ask("GET", "/demo/app.js", accept, browser)
	require.Equal(t, "gzip", packed.Header.Get("Content-Encoding"))
	assert.Equal(t, "text/javascript; charset=utf-8", packed.Header.Get("Content-Type"))
	r, err := gzip.NewReader(packed.Body)
	require.NoError(t, err)
	content, err := io.ReadAll(r)
	require.NoError(t, err)
	assert.Equal(t, files(t, "dist")["app.js"], string(content))

	tag := packed.Header.Get("ETag")
	assert.Equal(t, 304, ask("GET", "/demo/app.js", accept, browser, "If-None-Match", tag).StatusCode)
	for _, refusal := range []string{"", "br", "br, GZIP; q=0", "gzip;q=x"} {
		plain := ask("GET", "/demo/app.js", accept, refusal, "If-None-Match", tag)
		assert.Equal(t, 200, plain.StatusCode, refusal)
		assert.Empty(t, plain.Header.Get("Content-Encoding"), refusal)
		assert.Equal(t, accept, plain.Header.Get("Vary"), refusal)
	}
	assert.Equal(t, "gzip", ask("GET", "/demo/app.js", accept, "br, gzip;q=0.5").Header.Get("Content-Encoding"))
	assert.Empty(t, ask("GET", "/demo/app.js", accept, browser, "Range", "bytes=0-9").Header.Get("Content-Encoding"))
}
