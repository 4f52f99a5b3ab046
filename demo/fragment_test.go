package demo

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPagesRestoreEscapedFragment(t *testing.T) {
	pages := FileHandler(Handler())
	for opened, want := range map[string]string{
		"/file/%23AQ_-":                          "/file/#AQ_-",
		"/a/file%2523AQ?from=chat":               "/a/file/#AQ",
		"/a/demo/%23join%3DAQ":                   "/a/demo/#join=AQ",
		"/demo/%23add=sotto://k@h/?card=1&tls=1": "/demo/#add=sotto://k@h/?card=1&tls=1",
	} {
		r, w := httptest.NewRequest("GET", opened, nil), httptest.NewRecorder()
		pages.ServeHTTP(w, r)
		require.Equal(t, http.StatusFound, w.Code, opened)
		target, err := r.URL.Parse(w.Header().Get("Location"))
		require.NoError(t, err)
		assert.Equal(t, want, target.String())
		assert.Equal(t, "no-referrer", w.Header().Get("Referrer-Policy"))
		assert.Equal(t, "no-store", w.Header().Get("Cache-Control"))
	}
}
