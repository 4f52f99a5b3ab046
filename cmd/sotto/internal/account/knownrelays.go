package account

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/files"
)

// knownSuffix is appended to the name of an identity file to remember relays next to it, if the
// configuration directory cannot be used.
const knownSuffix = ".known_relays"

var errNoPlaceForKey = errors.New("there is no writable directory in which to remember the relay's key; " +
	"give the key with --relay-key, or choose a file with --known-relays")

// FindKnownRelays returns the default file that has the key of a relay, or "" if none has.
// identity is the value of --identity. It creates nothing.
func FindKnownRelays(con *console.Console, address, identity string) (string, error) {
	for _, file := range defaultKnownRelays(con, identity) {
		switch key, err := handshake.Expect(nil, handshake.NewFileTrust(file), address); {
		case key != nil:
			return file, nil
		case err != nil && !errors.Is(err, syscall.ENOTDIR): // ENOTDIR occurs with HOME=/dev/null, for example.
			return "", fmt.Errorf("%w; or choose another file with --known-relays", WithRemedy(err))
		}
	}
	return "", nil
}

// expectedKey returns the key that the relay must have, or nil if none is known yet.
func (a *Account) expectedKey() (_ *crypto.PublicKey, err error) {
	file := a.KnownRelays
	if file == "" && a.RelayKey == nil {
		if file, err = FindKnownRelays(a.Console, a.Address, a.IdentityFile); file == "" {
			return nil, err
		}
	}
	return handshake.Expect(a.RelayKey, handshake.NewFileTrust(file), a.Address)
}

// ExpectsKey reports whether the relay is known to have this key.
func (a *Account) ExpectsKey(key crypto.PublicKey) bool {
	expected, _ := a.expectedKey()
	return expected != nil && *expected == key
}

// placeKnownRelays returns the default file that has the key of a relay, or else one that can take it.
func placeKnownRelays(con *console.Console, address, identity string) (string, error) {
	if file, err := FindKnownRelays(con, address, identity); file != "" || err != nil {
		return file, err
	}
	for _, file := range defaultKnownRelays(con, identity) {
		if canWriteIn(filepath.Dir(file)) {
			return file, nil
		}
	}
	return "", errNoPlaceForKey
}

// doWithoutKnownRelays lets a command go on although it can remember no relay's key.
func (a *Account) doWithoutKnownRelays() {
	if a.RecordedKey != nil {
		a.RelayKey, a.KeySource = a.RecordedKey, KeyOfGroup
		return
	}
	a.NoNewRelays = true
	a.Console.Warnf("the relay's key is not checked, because %v", errNoPlaceForKey)
}

// requireRecordedKey keeps a command that has lost its state from taking a relay that it has used for a new one.
func (a *Account) requireRecordedKey() error {
	known, err := a.expectedKey()
	if err == nil && known == nil && a.RecordedKey != nil {
		a.RelayKey, a.KeySource = a.RecordedKey, KeyOfGroup
	}
	return err
}

func defaultKnownRelays(con *console.Console, identity string) (files []string) {
	if file, err := con.ConfigFile("known_relays"); err == nil {
		files = append(files, file)
	}
	if identity != "" {
		files = append(files, identity+knownSuffix)
	}
	return files
}

// canWriteIn creates dir if it is missing, and reports whether files can be created in it.
func canWriteIn(dir string) bool {
	if files.MakeDir(dir) != nil {
		return false
	}
	f, err := os.CreateTemp(dir, ".sotto-*")
	if err != nil {
		return false
	}
	_ = f.Close()
	_ = os.Remove(f.Name())
	return true
}
