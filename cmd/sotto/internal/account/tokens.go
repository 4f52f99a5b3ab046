package account

import (
	"context"
	"net/url"
	"os"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/input"
)

// tokensFile has the tokens that sotto use has stored, one line for each relay. It is not the file of settings, which
// people copy and show to others.
const tokensFile = "saved-tokens"

// A savedToken is a line of the tokensFile.
type savedToken struct{ relay, token string }

// decodeSavedToken returns false for a line that is damaged.
func decodeSavedToken(line input.Line) (_ savedToken, ok bool) {
	name, value := cutSetting(line.Text)
	fields, queryErr := url.ParseQuery(value)
	token, tokenErr := httpconn.ParseToken(fields.Get("token"))
	saved := savedToken{relay: fields.Get("relay"), token: token}
	return saved, name == "token" && queryErr == nil && tokenErr == nil && token != "" && saved.relay != ""
}

// isFor reports whether the token was stored for r. The scheme, host, port and prefix must be the same, since other
// relays may share a host. Links leave out a final /brep, so that may differ.
func (t savedToken) isFor(r *Remote) bool {
	root := func(address string) string {
		return input.CanonicalURL(strings.TrimSuffix(strings.TrimSuffix(address, "/"), "/brep"))
	}
	return root(t.relay) == root(r.Address)
}

// UseSavedToken gives r the token that was stored for it, unless it has another. It warns if the file cannot be read,
// since the relay may need no token.
func (r *Remote) UseSavedToken(con *console.Console) {
	if r.HasToken() {
		return
	}
	f, err := readUserFile(con, tokensFile)
	if err != nil {
		con.Warnf("warning: the saved tokens are not used: %v", err)
		return
	}
	for _, line := range f.entries {
		saved, ok := decodeSavedToken(line)
		switch {
		case !ok:
			con.Warnf("warning: %s: the line is damaged; delete it, and run sotto use URL --save-token", f.at(line))
		case saved.isFor(r):
			r.Token, r.tokenFile = saved.token, f.path
		}
	}
}

// tokenToSave returns the token that r presents in any form, or "".
func (r *Remote) tokenToSave() string {
	text := r.Token
	if text == "" {
		text = r.URL.Query().Get("access_token")
	}
	if text == "" && r.HasToken() {
		text = r.Header.Get("Authorization")
	}
	token, _ := httpconn.ParseToken(text) // empty for what could not be read back
	return token
}

// saveToken stores the token of r, in place of any earlier one for that relay.
func saveToken(ctx context.Context, con *console.Console, r *Remote) error {
	return editUserFile(ctx, con, tokensFile, func(f *userFile) error {
		f.isSecret = true
		removeTokens(f, r)
		f.set(input.Line{}, "token", url.Values{"relay": {r.Address}, "token": {r.tokenToSave()}}.Encode())
		return nil
	})
}

// forgetTokens deletes the token for r or, if r is nil, all of them.
func forgetTokens(ctx context.Context, con *console.Console, r *Remote) error {
	path, err := con.ConfigFile(tokensFile)
	if err == nil {
		_, err = os.Lstat(path)
	}
	if err != nil {
		return nil // there are none
	}
	return editUserFile(ctx, con, tokensFile, func(f *userFile) error {
		f.isSecret = true
		removeTokens(f, r)
		return nil
	})
}

func removeTokens(f *userFile, r *Remote) {
	for _, line := range f.entries {
		saved, ok := decodeSavedToken(line)
		if r == nil || ok && saved.isFor(r) {
			f.remove(line)
		}
	}
}
