package mailbox

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/httpconn"
)

// setCredentials checks and keeps the token and headers that requests will carry.
func (c *Client) setCredentials(o *ClientOptions) (err error) {
	if c.options.Token, err = httpconn.ParseToken(o.Token); err != nil || o.Header == nil {
		return err
	}
	if c.header, err = httpconn.CheckHeaders(*o.Header); err != nil {
		return err
	}
	if !o.Legacy && c.header.Get("Authorization") != "" {
		return errors.New("the Authorization header carries the request's signature; give a token as Token")
	}
	return nil
}

// newRequest returns a request with the client's token and headers. Unless signFor is nil, its
// Authorization header has a signature for the relay with that key.
func (c *Client) newRequest(ctx context.Context, method, path string, q url.Values, body []byte, signFor *crypto.PublicKey) (*http.Request, error) {
	token := c.options.Token
	if source := c.options.TokenSource; source != nil {
		var err error
		if token, err = source.Token(ctx); err != nil {
			return nil, fmt.Errorf("mailbox: cannot get a token: %w", err)
		}
	}
	header, query := http.Header{}, url.Values{}
	maps.Copy(header, c.header)
	maps.Copy(query, q)
	switch {
	case token == "":
	case signFor == nil && header.Get("Authorization") == "":
		header.Set("Authorization", "Bearer "+token)
	default:
		query.Set("access_token", token)
	}
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	r, err := http.NewRequestWithContext(ctx, method, c.options.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, withoutURL(err)
	}
	r.Header, r.Host = header, cmp.Or(header.Get("Host"), r.Host)
	if body == nil {
		r.Body, r.GetBody, r.ContentLength = nil, nil, 0
	} else {
		header.Set("Content-Type", "application/json")
	}
	if signFor != nil {
		id, stamp, nonce := c.options.Identity, c.stamp(), make([]byte, nonceSize)
		_, _ = rand.Read(nonce) // rand.Read never fails.
		sig := id.Sign(headerText(*signFor, method, r.URL.RequestURI(), body, stamp, nonce))
		header.Set("Authorization", fmt.Sprintf("%skey=%s,ts=%s,nonce=%x,sig=%x", scheme, id, stamp, nonce, sig))
		// The signature covers the prefix, so the relay needs it if a proxy strips it.
		if p := r.URL.EscapedPath(); strings.LastIndex(p, "/relay/") > 0 {
			header.Set("X-Forwarded-Prefix", p[:strings.LastIndex(p, "/relay/")])
		}
	}
	return r, nil
}
