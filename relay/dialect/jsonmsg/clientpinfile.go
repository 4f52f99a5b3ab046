package jsonmsg

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/atomicfile"
)

// FilePins is a PinStore in a text file, for up to 10,000 peers. Each line consists of a key in
// standard base64, a space and an address. The file has mode 0600 and is replaced atomically; a
// missing file counts as empty. It is read on every call, so a user can remove a pin by
// deleting its line.
//
// A malformed line or a duplicate address makes every call fail with an error that names the
// file and line. Skipping the line would mean trusting the next key seen for that address.
type FilePins struct {
	path string

	// replace is held from reading the file to replacing it, or what another caller
	// remembered meanwhile would be lost. Lookups do not take it.
	replace sync.Mutex
}

// NewFilePins returns a FilePins for path, whose directory must exist. Only one FilePins, in
// one process, may write to a file at a time.
func NewFilePins(path string) *FilePins { return &FilePins{path: path} }

// Lookup implements PinStore.
func (p *FilePins) Lookup(address string) (crypto.X25519Key, bool, error) {
	pins, err := p.read()
	if err != nil {
		return crypto.X25519Key{}, false, err
	}
	key, ok := pins.keys[address]
	return key, ok, nil
}

// Remember implements PinStore. When it returns nil the key is in the file.
func (p *FilePins) Remember(address string, key crypto.X25519Key) error {
	if err := isPinnable(address); err != nil {
		return err
	}
	p.replace.Lock()
	defer p.replace.Unlock()
	pins, err := p.read()
	if err != nil {
		return err
	}
	if old, ok := pins.keys[address]; ok {
		return samePin(address, old, key)
	}
	if len(pins.keys) >= mostPins {
		return errPinsFull
	}
	return atomicfile.Write(p.path, []byte(strings.Join(append(pins.lines, pinLine(address, key)), "")))
}

// Forget removes the pin of address, if any, so that the next key seen is trusted.
func (p *FilePins) Forget(address string) error {
	p.replace.Lock()
	defer p.replace.Unlock()
	pins, err := p.read()
	if err != nil {
		return err
	}
	key, ok := pins.keys[address]
	if !ok {
		return nil
	}
	var rest strings.Builder
	for _, line := range pins.lines {
		if line != pinLine(address, key) {
			rest.WriteString(line)
		}
	}
	return atomicfile.Write(p.path, []byte(rest.String()))
}

// pinFile is what is in a file.
type pinFile struct {
	lines []string // newlines included
	keys  map[string]crypto.X25519Key
}

func (p *FilePins) read() (*pinFile, error) {
	content, err := os.ReadFile(p.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("json: reading pinned keys: %w", err)
	}
	pins := &pinFile{keys: make(map[string]crypto.X25519Key)}
	for line := range strings.Lines(string(content)) {
		pins.lines = append(pins.lines, line)
		address, key, err := parsePin(line)
		if _, again := pins.keys[address]; again && err == nil {
			err = errors.New("an address for the second time")
		}
		if err != nil {
			return nil, fmt.Errorf("json: %s:%d: %w", p.path, len(pins.lines), err)
		}
		pins.keys[address] = key
	}
	return pins, nil
}

func pinLine(address string, key crypto.X25519Key) string {
	return key.String() + " " + address + "\n"
}

// parsePin is the inverse of pinLine.
func parsePin(line string) (address string, key crypto.X25519Key, err error) {
	text, address, ok := strings.Cut(line, " ")
	address, whole := strings.CutSuffix(address, "\n")
	if !ok || !whole {
		return "", key, errors.New("not a key, a space, an address and a newline")
	}
	if err := isPinnable(address); err != nil {
		return "", key, err
	}
	if key, err = crypto.ParseX25519Key(text); err != nil {
		return "", key, fmt.Errorf("not an X25519 key in base64: %w", err)
	}
	return address, key, nil
}

// isPinnable rejects invalid addresses, which could contain line breaks.
func isPinnable(address string) error {
	if !frame.IsName(address, frame.MaxName) || !utf8.ValidString(address) {
		return fmt.Errorf("json: %q is no address", address)
	}
	return nil
}
