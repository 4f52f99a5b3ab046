package account

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// This file implements spec share.md, "The sender's list".

const (
	sentLinksFile = "links"
	maxSentLinks  = 10_000
)

// A SentLink is what the user keeps of a link of sotto share --link. It can erase the file, but not read it.
type SentLink struct {
	Code     files.Token
	Relay    string // the URL, without any token
	RelayKey crypto.PublicKey
	Name     string
	Size     int64
	Expires  time.Time
	Source   string // the file and line, if it has been read from the list
}

// ID names the link in the list. It is the beginning of the file's id, and not secret.
func (l *SentLink) ID() string { return SentLinkID(fileref.IDOf(l.Code)) }

// SentLinkID returns the ID of the links to a stored file.
func SentLinkID(file [16]byte) string { return fmt.Sprintf("%x", file[:8]) }

func (l *SentLink) encode() string {
	return url.Values{
		"code": {l.Code.String()}, "relay": {l.Relay}, "relay-key": {l.RelayKey.String()}, "name": {l.Name},
		"size": {strconv.FormatInt(l.Size, 10)}, "expires": {strconv.FormatInt(l.Expires.Unix(), 10)},
	}.Encode()
}

// decodeSentLink returns nil for a line that is damaged.
func decodeSentLink(line input.Line) *SentLink {
	_, value := cutSetting(line.Text)
	fields, queryErr := url.ParseQuery(value)
	code, codeErr := files.ParseToken(fields.Get("code"))
	key, keyErr := input.Key(fields.Get("relay-key"))
	size, sizeErr := strconv.ParseInt(fields.Get("size"), 10, 64)
	expires, expiresErr := strconv.ParseUint(fields.Get("expires"), 10, 48)
	if errors.Join(queryErr, codeErr, keyErr, sizeErr, expiresErr) != nil || fields.Get("relay") == "" {
		return nil
	}
	return &SentLink{
		Code: code, Relay: fields.Get("relay"), RelayKey: key, Name: fields.Get("name"), Size: size,
		Expires: time.Unix(int64(expires), 0),
	}
}

// SentLinks returns the user's links that have not expired, oldest first. It warns of damaged lines.
func SentLinks(con *console.Console) (links []*SentLink, _ error) {
	f, err := readUserFile(con, sentLinksFile)
	if err != nil {
		return nil, err
	}
	for _, line := range f.entries {
		l := decodeSentLink(line)
		if l == nil {
			con.Warnf("%s: the line is damaged; correct or delete it", f.at(line))
		} else if time.Now().Before(l.Expires) {
			l.Source = f.at(line)
			links = append(links, l)
		}
	}
	return links, nil
}

// KeepSentLink adds a link to the user's list.
func KeepSentLink(ctx context.Context, con *console.Console, l *SentLink) error {
	return editUserFile(ctx, con, sentLinksFile, func(f *userFile) error {
		if pruneSentLinks(f, l.Code) >= maxSentLinks {
			return fmt.Errorf("%s already has %d links; revoke some, or delete their lines", f.path, maxSentLinks)
		}
		f.set(input.Line{}, l.ID(), l.encode())
		return nil
	})
}

// ForgetSentLink removes the link with a code from the user's list.
func ForgetSentLink(ctx context.Context, con *console.Console, code files.Token) error {
	return editUserFile(ctx, con, sentLinksFile, func(f *userFile) error {
		pruneSentLinks(f, code)
		return nil
	})
}

// pruneSentLinks removes the links that have expired and the one with a code, and returns how many lines are left.
func pruneSentLinks(f *userFile, code files.Token) (left int) {
	for _, line := range f.entries {
		l := decodeSentLink(line)
		if l != nil && (l.Code == code || !time.Now().Before(l.Expires)) {
			f.remove(line)
		} else {
			left++
		}
	}
	return left
}
