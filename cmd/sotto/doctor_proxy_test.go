package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDoctorThroughProxy(t *testing.T) {
	dir := home(t)
	target, err := url.Parse(serve(t).ready.Listeners[0].URL)
	require.NoError(t, err)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != "relay.test:80" || r.Header.Get("Proxy-Authorization") != "Basic dTpzZWNyZXQ=" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		far, err := net.Dial("tcp", target.Host)
		if !assert.NoError(t, err) {
			return
		}
		near, _, _ := http.NewResponseController(w).Hijack()
		defer near.Close()
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			defer far.Close()
			_, _ = io.Copy(far, near)
		}()
		_, _ = io.Copy(near, far)
	}))
	defer proxy.Close()
	via := "http://u:secret@" + proxy.Listener.Addr().String()

	out, err := process(t, dir, []string{"HTTP_PROXY=" + via}, "doctor", "ws://relay.test").Output()
	assert.NoError(t, err, "%s", out)
	assert.Contains(t, string(out), "the clocks agree")

	out, err = process(t, dir, []string{"HTTPS_PROXY=" + via}, "doctor", "wss://relay.test").Output()
	assert.Error(t, err)
	assert.Contains(t, string(out), "must allow CONNECT to relay.test:443")
	assert.NotContains(t, string(out), "secret")
}

func TestDoctorNamesDroppedUpgrade(t *testing.T) {
	home(t)
	target, err := url.Parse(serve(t).ready.Listeners[0].URL)
	require.NoError(t, err)
	for _, header := range []string{"Upgrade", "Connection"} {
		proxy := httptest.NewServer(&httputil.ReverseProxy{
			Transport: &http.Transport{DisableKeepAlives: true},
			Rewrite: func(r *httputil.ProxyRequest) {
				r.SetURL(&url.URL{Scheme: "http", Host: target.Host})
				r.Out.Header.Del(header)
			},
		})
		defer proxy.Close()
		for _, path := range []string{"", "/brep"} {
			_, found := doctor(t, "ws://"+proxy.Listener.Addr().String()+path)
			assert.Equal(t, upgradeAdvice, found["login"].Advice, header+path)
		}
	}
}
