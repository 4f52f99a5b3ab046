package grouplinks

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLinkOptions(t *testing.T) {
	for address, page := range map[string]string{
		"wss://user:pass@relay.example/a/brep?access_token=x": "https://relay.example/a/demo/",
		"ws://127.0.0.1:8080": "http://127.0.0.1:8080/demo/", "tls://relay.example:7": "", "relay": "",
	} {
		terms, err := Options{}.terms(address, time.Now())
		require.NoError(t, err)
		require.Equal(t, page, terms.Page)
		require.NotRegexp(t, "pass|token", terms.Relay)
	}
	for _, o := range []Options{
		{Name: "\xff"}, {Name: strings.Repeat("a", 256)}, {Lifetime: -1}, {Lifetime: 366 * 24 * time.Hour}, {Uses: -1}, {Uses: 1001},
		{Page: "/app"}, {Page: "https://app.example/#x"}, {Relay: "relay.example"}, {Relay: "?"},
		{Relay: "wss://relay.example/100%?access_token=x"},
	} {
		_, err := o.terms("relay", time.Now())
		require.Error(t, err, "%+v", o)
	}
}
