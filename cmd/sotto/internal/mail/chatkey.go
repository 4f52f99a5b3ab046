package mail

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
)

// A room key is a group key, stored as one line of base64 in a file that the members share themselves.
// It is not rotated when a member leaves.

// newRoomKey generates a key and writes it to file, which must not exist.
func newRoomKey(file string) (*crypto.GroupKey, error) {
	key, err := crypto.NewGroup()
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--new-key: %w", err)
	}
	_, err = fmt.Fprintln(f, base64.StdEncoding.EncodeToString(key.Content().Data))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errors.Join(err, os.Remove(file))
	}
	return key, nil
}

func loadRoomKey(con *console.Console, file string) (*crypto.GroupKey, error) {
	text, err := input.ReadSecret(file, 64<<10, account.AccessWarner(con, file))
	if err != nil {
		return nil, fmt.Errorf("--key: %w", err)
	}
	var encoded strings.Builder
	for line := range input.Lines(text) {
		encoded.WriteString(line.Text)
	}
	data, err := input.Base64(encoded.String())
	if err == nil {
		var key *crypto.GroupKey
		if key, err = crypto.ParseGroupKey(data); err == nil {
			return key, nil
		}
	}
	return nil, fmt.Errorf("--key: %s does not contain a room key; use a file that was created with --new-key", file)
}

// loadKey creates or reads the room's key, if the options name a file.
func (ch *chat) loadKey() (err error) {
	switch {
	case ch.NewKeyFile != "":
		ch.key, err = newRoomKey(ch.NewKeyFile)
	case ch.KeyFile != "":
		ch.key, err = loadRoomKey(ch.Console, ch.KeyFile)
	}
	return err
}

// seal encrypts a text if the room has a key.
func (ch *chat) seal(text string) ([]byte, error) {
	if ch.key == nil {
		return []byte(text), nil
	}
	return ch.key.Seal(ch.Room, crypto.Content{Type: crypto.Raw, Data: []byte(text)})
}

// open decrypts m in place if the room has a key. The client has already verified the sender.
func (ch *chat) open(m *client.Publication) error {
	if ch.key == nil || m.Gap {
		return nil
	}
	c, err := ch.key.Open(ch.Room, m.Data)
	m.Data = c.Data
	return err
}
