package account

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
)

// IDOptions holds the arguments of sotto id.
type IDOptions struct {
	*Account // without Pairing, only its Console and IdentityFile are used
	Pairing  bool
	JSON     bool
	Timeout  time.Duration
}

// ShowID prints an identity, and creates it if it is missing.
func ShowID(ctx context.Context, o *IDOptions) error {
	var pairing string
	if o.Pairing {
		p, err := o.FetchPairing(ctx, o.Timeout)
		if err != nil {
			return err
		}
		pairing = p.String()
	}
	id, file, err := o.loadOrCreate()
	if err != nil {
		return err
	}
	key, encryption := id.Public(), id.X25519().Public()
	x25519 := hex.EncodeToString(encryption[:]) // as MERK-BREP clients expect it
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, struct {
			Address     string `json:"address"`
			Fingerprint string `json:"fingerprint"`
			File        string `json:"file"`
			Pairing     string `json:"pairing,omitempty"`
			X25519      string `json:"x25519"`
			Shared      bool   `json:"shared,omitempty"`
		}{key.String(), key.Fingerprint(), file, pairing, x25519, o.IsShared()})
	}
	_, err = fmt.Fprintf(o.Console.Stdout, "address      %v\nfingerprint  %s\nfile         %s\nx25519       %s\n", key, key.Fingerprint(), console.Printable(file), x25519)
	if o.IsShared() && err == nil {
		_, err = fmt.Fprintln(o.Console.Stdout, "shared       with other devices")
	}
	if pairing != "" && err == nil {
		_, err = fmt.Fprintf(o.Console.Stdout, "pairing      %s\n", pairing)
	}
	return err
}

func (o *IDOptions) loadOrCreate() (id *crypto.Identity, file string, err error) {
	if o.Identity != nil {
		return o.Identity, "", nil
	}
	file, err = IdentityPath(o.Console, o.IdentityFile)
	if err != nil {
		return nil, "", err
	}
	id, err = crypto.LoadOrCreateIdentity(file)
	return id, file, err
}

// IdentityPath returns file, or the default one.
func IdentityPath(con *console.Console, file string) (string, error) {
	if file != "" {
		return file, nil
	}
	file, err := con.ConfigFile("identity")
	if err == nil {
		err = os.MkdirAll(filepath.Dir(file), 0o700)
	}
	if err != nil {
		return "", fmt.Errorf("%w; choose a file with --identity", err)
	}
	return file, nil
}

// loadIdentity loads the account's identity. It creates a missing one only at the default path,
// because a missing file that the user has named is more likely a typo.
func (a *Account) loadIdentity() (*crypto.Identity, error) {
	if a.Identity != nil {
		return a.Identity, nil
	}
	file, err := IdentityPath(a.Console, a.IdentityFile)
	if err != nil {
		return nil, err
	}
	id, err := crypto.LoadIdentity(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	if a.IdentityFile != "" {
		return nil, fmt.Errorf("there is no identity file %s: correct --identity, or create it with sotto id --identity %[1]s", file)
	}
	if id, err = crypto.LoadOrCreateIdentity(file); err == nil {
		a.Console.Warnf("created your identity in %s; your address is %v", file, id)
	}
	return id, err
}
