package crypto

import (
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

// An identity file is text: the version line and then one labelled value a line,
// in this order. The last two lines are there when the X25519 key is a separate
// one. Public keys are written down so that a damaged value is noticed. Changes that
// editors make (encoding, line ends, spacing, comments) are tolerated.
//
//	sotto identity v1
//	ed25519-public 64 hex digits
//	ed25519-seed 64 hex digits
//	x25519-public 64 hex digits
//	x25519-private 64 hex digits
const (
	fileVersion     = "sotto identity v1"
	labelPublic     = "ed25519-public"
	labelSeed       = "ed25519-seed"
	labelX25519     = "x25519-public"
	labelX25519Priv = "x25519-private"

	maxFileSize = 64 << 10 // without comments a file has less than 400 bytes
)

// LoadIdentity reads the file that [Identity.Save] wrote. It refuses a file that anybody but its owner
// can read or write (not checked on Windows), and one that is truncated, damaged or something else.
// Every error names the file and says what to do. A file that is not there is [fs.ErrNotExist]. An
// identity or a recovery key in place of the path is another error, and is not quoted.
//
// In a Kubernetes pod, the file's group may read and write it, if its directory has
// the setgid bit and others cannot write there. That is how fsGroup leaves a volume.
func LoadIdentity(path string) (*Identity, error) {
	return LoadSharedIdentity(path, nil)
}

// LoadSharedIdentity is like [LoadIdentity], but also accepts a file that its group
// can read or write, or that anybody can read on a read-only file system, as is usual
// for secrets mounted into a container. For such a
// file it calls warn with the file's mode. If warn is nil, it is LoadIdentity.
func LoadSharedIdentity(path string, warn func(fs.FileMode)) (*Identity, error) {
	text, err := input.ReadSecret(path, maxFileSize, warn)
	if errors.Is(err, input.ErrEncoding) || errors.Is(err, input.ErrTooLarge) {
		return nil, fmt.Errorf("identity file %w; if it is damaged, restore it from a backup: %w", err, ErrMalformed)
	}
	if err != nil {
		return nil, fmt.Errorf("identity file: %w", err)
	}
	id, err := parseKeptIdentity(text)
	if err != nil {
		return nil, fmt.Errorf("identity file %s: %w", path, err)
	}
	return id, nil
}

// ParseIdentity reads the text of an identity file, for example from a store of secrets. Its line breaks may have been
// escaped, removed or replaced by spaces, and it may be in quotes. The error quotes nothing of the text.
func ParseIdentity(text string) (*Identity, error) {
	id, err := parseKeptIdentity(text)
	if err != nil {
		return nil, fmt.Errorf("the text of the identity is invalid: %w", err)
	}
	return id, nil
}

// FormatIdentity returns the text of an identity's file, which includes its secret keys.
func FormatIdentity(id *Identity) string { return string(id.text()) }

var (
	escapedBreak = regexp.MustCompile(`\\[rn]`)
	fieldLabel   = regexp.MustCompile(`(?i)(?:ed|x)25519-(?:public|seed|private)`)
)

// parseKeptIdentity is parseIdentity for a text that may have been squeezed into one line. Comments are removed first, or
// else last, since one that has lost its line break would swallow the keys.
func parseKeptIdentity(text string) (*Identity, error) {
	id, err := parseIdentity([]byte(text))
	if err == nil {
		return id, nil
	}
	for _, joined := range []string{input.StripComments(text), text} {
		lines := escapedBreak.ReplaceAllString(input.Token(joined), "\n")
		lines = fieldLabel.ReplaceAllString(lines, "\n$0")
		if id, err := parseIdentity([]byte(lines)); err == nil {
			return id, nil
		}
	}
	if _, notKey := findRecoverySeed(text); notKey == nil {
		return nil, fmt.Errorf("it holds a recovery key; give that to sotto device restore: %w", ErrMalformed)
	}
	return nil, err
}

// Save writes the identity to a new file that only its owner can read. The file appears complete and
// synced to disk, or not at all. An existing file is never changed. Save then returns nil if the file
// holds this identity, and otherwise an error that names the file. That error matches fs.ErrExist if
// the file holds another identity.
//
// It needs a file system with hard links; those without do not keep file
// permissions either.
func (id *Identity) Save(path string) error {
	if input.IsSecretAsPath(path) {
		return fmt.Errorf("identity file: %w", input.ErrSecretAsPath)
	}
	err := createExclusive(path, id.text())
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	there, err := LoadIdentity(path)
	if err != nil {
		return fmt.Errorf("not overwritten: %w", err)
	}
	if !there.equal(id) {
		return fmt.Errorf("identity file %s: %w and holds another identity; choose another path", path, fs.ErrExist)
	}
	return nil
}

// LoadOrCreateIdentity loads the identity in the file, or makes a new one and
// saves it there if there is no file. Processes that do this at the same time
// end up with the same identity.
func LoadOrCreateIdentity(path string) (*Identity, error) {
	id, err := LoadIdentity(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	if id, err = GenerateIdentity(); err != nil {
		return nil, err
	}
	err = id.Save(path)
	if errors.Is(err, fs.ErrExist) {
		return LoadIdentity(path)
	}
	if err != nil {
		return nil, err
	}
	return id, nil
}

// createExclusive writes a file under a temporary name and links it to path,
// which fails with fs.ErrExist where a rename would replace what is there.
func createExclusive(path string, text []byte) (err error) {
	dir := filepath.Dir(path)
	tmp, err := os.CreateTemp(dir, ".identity-*") // CreateTemp uses mode 0600.
	if err != nil {
		var of *fs.PathError
		if errors.As(err, &of) {
			err = of.Err // the temporary name would only mislead
		}
		if shown := input.ShowPath(path); shown != path {
			return fmt.Errorf("identity file %s: cannot be written: %w", shown, err)
		}
		return fmt.Errorf("identity file %s: cannot be written into %s: %w", path, dir, err)
	}
	defer func() { _ = input.RetryBusy(func() error { return os.Remove(tmp.Name()) }) }() // it may be read by its new name
	_, err = tmp.Write(text)
	if err == nil {
		err = tmp.Sync()
	}
	if cerr := tmp.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = os.Link(tmp.Name(), path)
	}
	if err == nil {
		err = files.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("identity file %s: %w", path, err)
	}
	return nil
}

// text returns what stands in the file of an identity.
func (id *Identity) text() []byte {
	b := []byte(fileVersion + "\n")
	b = appendField(b, labelPublic, id.public[:])
	b = appendField(b, labelSeed, id.key().Seed())
	if x := id.separate; x != nil {
		pub := x.Public()
		b = appendField(b, labelX25519, pub[:])
		b = appendField(b, labelX25519Priv, x.key().Bytes())
	}
	return b
}

func appendField(b []byte, label string, value []byte) []byte {
	b = append(b, label...)
	b = append(b, ' ')
	b = hex.AppendEncode(b, value)
	return append(b, '\n')
}

// parseIdentity is the inverse of text. Its errors finish the sentence
// that names the file, and quote nothing of it.
func parseIdentity(text []byte) (*Identity, error) {
	lines := slices.Collect(input.Lines(string(text)))
	if len(lines) == 0 {
		return nil, fmt.Errorf("it is empty; restore it from a backup or a recovery key: %w", ErrMalformed)
	}
	if !strings.EqualFold(strings.Join(input.Fields(lines[0].Text), " "), fileVersion) {
		return nil, fmt.Errorf("its first line is not %q; check the path, upgrade if a newer release wrote the file, or restore it from a backup: %w", fileVersion, ErrMalformed)
	}
	canonical := []byte(fileVersion + "\n")
	fields := make(map[string][]byte, 4)
	for _, line := range lines[1:] {
		words := input.Fields(strings.ToLower(line.Text))
		value, err := input.Key(strings.Join(words[1:], ""))
		if err != nil {
			return nil, fmt.Errorf("line %d is truncated or damaged: expected a label and 64 hexadecimal digits; correct the file or restore it from a backup: %w", line.Number, ErrMalformed)
		}
		fields[words[0]] = value[:]
		canonical = appendField(canonical, words[0], value[:])
	}
	id, err := IdentityFromSeed(fields[labelSeed])
	if errors.Is(err, ErrWeakKey) {
		return nil, fmt.Errorf("its seed is all zeros; restore it from a backup: %w", ErrWeakKey)
	}
	if err != nil {
		return nil, errDamaged
	}
	if x := fields[labelX25519Priv]; x != nil {
		key, err := NewX25519PrivateKey(x)
		if err != nil {
			return nil, errDamaged
		}
		id = id.WithX25519(key)
	}
	// This compares the public keys too, and finds lines that are missing, in
	// another order, repeated or unknown.
	if subtle.ConstantTimeCompare(id.text(), canonical) != 1 {
		return nil, errDamaged
	}
	return id, nil
}

var errDamaged = fmt.Errorf("it is truncated or damaged, or its keys do not match; restore it from a backup: %w", ErrMalformed)
