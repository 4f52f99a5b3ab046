package dial_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestWrongPathNamesTheRemedy(t *testing.T) {
	id := testenv.Identity(t)
	n, err := node.New(node.Config{Identity: id, InMemory: true})
	require.NoError(t, err)
	defer n.Close()
	mux := http.NewServeMux()
	mux.Handle("/sotto/", n.Handler())
	mux.Handle("/old", http.RedirectHandler("/sotto/", http.StatusFound))
	host := httptest.NewServer(mux)
	defer host.Close()
	for path, want := range map[string]string{
		"/sotto?access_token=secret": "/sotto: .*add a slash",
		"/old&access_token=secret":   "status 404",
		"/old":                       "redirects are not followed",
		"/sotto/json":                "use /brep",
	} {
		_, err := dial.Connect(t.Context(), host.URL+path, id, nil)
		require.Error(t, err)
		assert.Regexp(t, want, err.Error())
		assert.NotContains(t, err.Error(), "secret")
	}
}
