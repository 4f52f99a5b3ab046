//go:build !js

package ws

import (
	"context"
	"net/url"

	"github.com/sotto-relay/sotto/transport"
)

// dialBrowser is nil, since only GOOS=js has a WebSocket API.
var dialBrowser func(context.Context, *url.URL, *DialOptions) (transport.Conn, error)
