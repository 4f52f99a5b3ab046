// Package dial connects a [client.Client] to the relay that a URL or a pairing string names:
//
//	c, err := dial.Connect(ctx, "wss://relay.example", id, nil)
//
// [Options] adds a token, headers or TLS settings, and adjusts the [client.Config]. The target is one of:
//
//	wss://HOST/PATH, ws://HOST/PATH   WebSocket; https and http mean the same
//	tls://HOST:PORT, tcp://HOST:PORT  a stream
//	URL#KEY                           any of these, with the relay's key in hex
//	sotto://KEY@HOST/PATH?...         a contact's [crypto.Pairing], or the demo's link to one
//
// The scheme may be left out for port 443 (wss) and for loopback hosts (ws). If the target has the
// relay's key, no other key is accepted. Otherwise the Client trusts the first key that it sees, for
// as long as it runs. With [client.Config.Store] it remembers the key of a durable relay until [client.ForgetRelay].
//
// Under GOOS=js, the Client uses the browser's WebSocket. It then cannot set headers or TLS options,
// sends its token in the query, and reconnects if one frame takes more than 75 seconds to arrive.
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/ws"
)

// Options configures the transport and the Client. A nil *Options selects the defaults.
type Options struct {
	// TLS replaces the defaults of crypto/tls, for example to trust a private authority. It is an
	// error for a target without TLS.
	TLS *tls.Config

	// Token is the access token for a private relay; see [client.Config.Token]. It goes to the
	// relay that the target names, so do not combine it with a stranger's pairing string.
	Token string

	// Header is sent with each WebSocket request. It is an error for tcp and tls targets. If it has
	// an Authorization, for a proxy, the token is presented in the login instead of replacing it.
	Header http.Header

	// Configure, if not nil, adjusts the Client's configuration, for example to add a Store or to accept
	// groups or files. It is called once, after the target and the other options have been applied.
	Configure func(*client.Config)
}

// Connect logs in as id at the relay that target names. It returns the error of the first attempt
// instead of retrying; once connected, the Client reconnects by itself. For a pairing string it
// also calls [client.Client.Pair]. ctx has no effect after Connect has returned.
//
// If [Options.Configure] sets StartOffline, Connect does not wait for the first attempt. To wait for
// a relay that is not up yet, use [Config].
func Connect(ctx context.Context, target string, id *crypto.Identity, o *Options) (*client.Client, error) {
	t, err := parse(target)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	if last := path.Base(t.url.Path); !strings.HasSuffix(t.url.Path, "/") && (last == "json" || last == "blind") {
		// The server would wait for us to speak first, and we for it.
		return nil, fmt.Errorf("dial: a path that ends in /%s speaks another dialect; use /brep instead", last)
	}
	config, err := t.config(id, o)
	if err != nil {
		return nil, err
	}
	c, err := loginOnce(ctx, config)
	if errors.Is(err, netconn.ErrNoChallenge) {
		err = fmt.Errorf("%w; %s", err, netconn.NoChallengeRemedy(t.url.Scheme))
	}
	if err != nil {
		where, _, _ := strings.Cut(t.address(), "access_token") // a mistyped query ends up in the path
		return nil, fmt.Errorf("dial: cannot log in at %s: %w", where, err)
	}
	if t.pairing != nil {
		if err := c.Pair(ctx, *t.pairing); err != nil {
			_ = c.Close()
			return nil, err
		}
	}
	return c, nil
}

// loginOnce is client.New without retries.
func loginOnce(parent context.Context, config *client.Config) (*client.Client, error) {
	if config.StartOffline {
		return client.New(parent, config)
	}
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	var connected atomic.Bool
	theirs := *cmp.Or(config.Trace, new(client.Trace))
	ours := theirs
	ours.Connected = func(r handshake.Relay) {
		connected.Store(true)
		if theirs.Connected != nil {
			theirs.Connected(r)
		}
	}
	ours.Disconnected = func(err error, retryIn time.Duration) {
		if !connected.Load() {
			cancel(err)
		} else if theirs.Disconnected != nil {
			theirs.Disconnected(err, retryIn)
		}
	}
	config.Trace = &ours
	c, err := client.New(ctx, config)
	if err != nil && ctx.Err() != nil && parent.Err() == nil {
		return nil, context.Cause(ctx)
	}
	return c, err
}

// Config returns the configuration that [Connect] would use. Pass it to [client.New], which keeps
// trying until its context ends. Config does not use the network. Of a pairing string it uses only
// the relay; pass the rest to [client.Client.Pair].
func Config(target string, id *crypto.Identity, o *Options) (*client.Config, error) {
	t, err := parse(target)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	return t.config(id, o)
}

const pingInterval = 30 * time.Second

func (t *target) config(id *crypto.Identity, o *Options) (*client.Config, error) {
	if o == nil {
		o = &Options{}
	}
	c, err := t.baseConfig(id, o)
	if err == nil && o.Configure != nil {
		o.Configure(c)
	}
	return c, err
}

func (t *target) baseConfig(id *crypto.Identity, o *Options) (*client.Config, error) {
	token, err := httpconn.ParseToken(o.Token)
	switch {
	case err != nil:
		return nil, fmt.Errorf("dial: Options.Token: %w", err)
	case token != "" && t.url.Query().Has("access_token"):
		return nil, errors.New("dial: both Options.Token and the target's access_token are set; remove one")
	case o.TLS != nil && !t.isTLS():
		return nil, errors.New("dial: Options.TLS is set, but the target is not encrypted; use wss:// or tls://")
	case len(o.Header) > 0 && !t.isWeb():
		return nil, errors.New("dial: Options.Header requires a ws:// or wss:// target")
	}
	c := &client.Config{Identity: id, Address: t.address(), Relay: t.relay, Token: token, Encrypted: isEncrypted}
	if t.isWeb() {
		header, err := httpconn.CheckHeaders(o.Header)
		if err != nil {
			return nil, fmt.Errorf("dial: Options.Header: %w", err)
		}
		c.Dial = ws.Dialer(t.url.String(), &ws.DialOptions{TLS: o.TLS, Header: header})
		if token != "" && header.Get("Authorization") != "" {
			c.Dial = withoutToken(c.Dial)
		}
		if runtime.GOOS == "js" { // browsers neither send pings nor report them
			c.PingInterval = pingInterval
		}
		return c, nil
	}
	options := &tcp.DialOptions{TLS: o.TLS}
	if t.isTLS() && o.TLS == nil {
		options.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	c.Dial = tcp.Dialer(t.url.Host, brepconn.Framing{}, options)
	c.PingInterval = pingInterval // unlike WebSocket, a stream does not detect a dead peer
	return c, nil
}

func withoutToken(dial transport.Dialer) transport.Dialer {
	return func(ctx context.Context) (transport.Conn, error) { return dial(transport.WithToken(ctx, "")) }
}

func isEncrypted(c transport.Conn) bool {
	return c.Value(ws.TLSKey) != nil || c.Value(tcp.TLSKey) != nil
}
