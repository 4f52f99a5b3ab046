package account

import (
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
)

// PreferTemporary makes the account use a temporary identity, unless the user has named a file. If the user's own relay
// refuses that, Connect tries the user's identity, which may be a guest or a listed key there.
func (a *Account) PreferTemporary() {
	a.Temporary = a.IdentityFile == ""
	a.triesOwnIdentity = a.Temporary
}

// ownIdentityFile returns the file of the identity that the user's other commands have, or "" if there is none.
func (a *Account) ownIdentityFile() string {
	file, _ := a.Console.LookupEnv("SOTTO_IDENTITY")
	if file == "" {
		file, _ = a.Console.ConfigFile("identity") // without a directory for it, there is no identity
	}
	if !console.Exists(file) {
		return ""
	}
	return file
}

// switchToOwnIdentity replaces a temporary identity with the user's, and reports whether it has. A relay that only a
// link or a code has named must not learn who the user is.
func (a *Account) switchToOwnIdentity() (bool, error) {
	if !a.triesOwnIdentity || !a.Temporary || a.foreign {
		return false, nil
	}
	if a.Identity == nil {
		file := a.ownIdentityFile()
		if file == "" {
			return false, nil
		}
		id, err := LoadIdentity(a.Console, file)
		if err != nil {
			return false, WithRemedy(err)
		}
		a.Identity = id
	}
	a.Temporary, a.NoState = false, true
	a.AnyRelayKey = a.AnyRelayKey && a.RelayKey != nil // the relay's key matters now
	return true, nil
}

// withIdentityRemedy adds to the refusal of a temporary identity how to log in with the user's own.
func (a *Account) withIdentityRemedy(refusal error) error {
	if a.Key != (crypto.PublicKey{}) || a.IdentityFile != "" || a.HasToken() {
		return refusal
	}
	file := a.ownIdentityFile()
	if file == "" {
		return refusal
	}
	return fmt.Errorf("%w; if you are a guest there, or your key is listed, add --identity %s", refusal, console.ShellWord(file))
}

// TemporaryRefusal is like Refusal, for commands that can log in only with new identities.
func (r *Remote) TemporaryRefusal(err error) (problem, remedy string) {
	problem, remedy = r.Refusal(err, "ask the relay's operator for a token (serve --tokens)")
	if problem != "" && !r.HasToken() {
		remedy += "; this command uses temporary keys, so being a guest or listed in --allow is not enough"
	}
	return problem, remedy
}
