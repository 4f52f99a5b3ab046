package account

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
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
	if input.HasIdentity(file) {
		o.Console.Warnf("warning: the file is named like a recovery key, but its name is not read as one; rename it")
		file = input.MaskSecrets(file)
	}
	key, encryption := id.Public(), id.X25519().Public()
	x25519 := hex.EncodeToString(encryption[:]) // MERK-BREP clients expect the key in hex.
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
	id, err = loadOrCreateIdentity(o.Console, file)
	return id, file, err
}

// LoadIdentity is crypto.LoadIdentity, but accepts the modes that [AccessWarner] does.
func LoadIdentity(con *console.Console, file string) (*crypto.Identity, error) {
	return crypto.LoadSharedIdentity(file, AccessWarner(con, file))
}

// AccessWarner returns the argument warn of input.ReadSecret for a file with a key. It is nil, so that only the owner may
// have access, except on Linux and on read-only mounts, where container platforms choose the mode.
func AccessWarner(con *console.Console, file string) func(fs.FileMode) {
	if runtime.GOOS != "linux" && !input.IsOnReadOnlyMount(file) {
		return nil
	}
	return func(mode fs.FileMode) {
		con.Warnf("warning: %s", input.AccessWarning(fmt.Sprintf("%s (mode %04o)", file, mode), file))
	}
}

// loadOrCreateIdentity is crypto.LoadOrCreateIdentity with saveIdentity.
func loadOrCreateIdentity(con *console.Console, file string) (*crypto.Identity, error) {
	id, err := LoadIdentity(con, file)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, WithRemedy(err)
	}
	id, err = crypto.GenerateIdentity()
	if err != nil {
		return nil, err
	}
	err = saveIdentity(id, file, file)
	if errors.Is(err, fs.ErrExist) { // another process was faster
		return LoadIdentity(con, file)
	}
	return id, WithRemedy(err)
}

// saveIdentity saves id in a new file, whose name is to be final. If root does that in a user's directory,
// the user gets the file.
func saveIdentity(id *crypto.Identity, file, final string) error {
	err := id.Save(file)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	want := crypto.FormatIdentity(id)
	text, err := io.ReadAll(io.LimitReader(f, int64(len(want))+1))
	if string(text) == want { // so it is still the file that was saved
		files.Give(f, final, nil)
	}
	return err
}

// IdentityPath returns file, or the default one.
func IdentityPath(con *console.Console, file string) (string, error) {
	if file != "" {
		return file, nil
	}
	file, err := con.ConfigFile("identity")
	if err == nil {
		err = files.MakeDir(filepath.Dir(file))
	}
	if err != nil {
		return "", fmt.Errorf("%w; choose a file with --identity", WithRemedy(err))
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
	id, err := LoadIdentity(a.Console, file)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, WithRemedy(err)
	}
	if a.IdentityFile != "" {
		return nil, fmt.Errorf("there is no identity file %s: correct --identity, or create it with sotto id --identity %[1]s", file)
	}
	if id, err = loadOrCreateIdentity(a.Console, file); err == nil {
		a.Console.Warnf("created your identity in %s; your address is %v", file, id)
	}
	return id, err
}
