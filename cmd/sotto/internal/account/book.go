package account

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
)

const contactsFile = "contacts"

// A Contact is another user.
type Contact struct {
	Name    string // empty for a stranger, and for one who was given by key
	Key     crypto.PublicKey
	Pairing *crypto.Pairing // nil if only the address is known
}

// Label returns how output refers to the contact. That of a stranger begins with a shortened
// address, which no name does.
func (c Contact) Label() string {
	if c.Name == "" {
		return fmt.Sprintf("%.8v (%s)", c.Key, c.Key.Fingerprint())
	}
	return fmt.Sprintf("%s (%.8v)", c.Name, c.Key)
}

// Short is like Label, without a fingerprint.
func (c Contact) Short() string {
	if c.Name == "" {
		return fmt.Sprintf("%.8v", c.Key)
	}
	return c.Label()
}

// Full is like Short, with the whole address of a stranger, who can then be blocked.
func (c Contact) Full() string {
	if c.Name == "" {
		return c.Key.String()
	}
	return c.Label()
}

// A contactLine is a line of the file of contacts.
type contactLine struct {
	Contact        // For a bad line, only the Name is set, as far as it can be guessed.
	folded  string // see foldName
	line    input.Line
	err     error // why the line is not used
}

// parseContacts returns all entries of the file, good and bad.
func parseContacts(f *userFile) []contactLine {
	all, first := make([]contactLine, len(f.entries)), make(map[string]int)
	for i, line := range f.entries {
		c, err := parseContactLine(line.Text)
		if !input.IsText(line.Text) {
			err = fmt.Errorf("%s: %w", f.at(line), input.ErrEncoding)
		} else if err != nil {
			err = fmt.Errorf("%s: %w; correct or remove the line", f.at(line), err)
		}
		all[i] = contactLine{c, foldName(c.Name), line, err}
	}
	// If the lines with one name disagree, or one of them is bad, any could be the one that is meant.
	conflicts := make(map[string]error)
	for i, c := range all {
		switch j, repeated := first[c.folded]; {
		case !repeated:
			first[c.folded] = i
		case c.Key != all[j].Key:
			conflicts[c.folded] = fmt.Errorf("%s: the name %q is also on line %d, with another key; correct or remove one of the lines", f.at(c.line), c.Name, all[j].line.Number)
		}
	}
	for i, c := range all {
		all[i].err = cmp.Or(c.err, conflicts[c.folded])
	}
	return all
}

// parseContactLine reads NAME = KEY. The separator may be missing if the key has no spaces.
func parseContactLine(text string) (c Contact, err error) {
	text = strings.TrimRight(text, separators)
	end := strings.IndexAny(text+"=", separators)
	if end == len(text) || strings.HasPrefix(text[end:], "://") {
		end = strings.LastIndexFunc(text[:end], input.IsSpace)
	}
	if end < 0 {
		return Contact{Name: text}, errors.New("expected NAME = KEY")
	}
	if c.Name, err = ParseName(text[:end]); err != nil {
		return Contact{}, fmt.Errorf("expected NAME = KEY, where %w", err)
	}
	key, pairing, err := ParseContact(strings.TrimLeftFunc(text[end:], isSeparator))
	if err == nil {
		c.Key, c.Pairing = key, pairing
	}
	return c, err
}

// A Book gives access to the user's contacts. It reads their file when it is first needed, and
// again when that has changed, and warns of bad lines. It is safe for concurrent use.
type Book struct {
	Console *console.Console

	mu     sync.Mutex
	isRead bool
	info   fs.FileInfo // info describes the file that was read. It is nil if there was none.
	lines  []contactLine
	byKey  map[crypto.PublicKey]Contact
	err    error
}

// refresh reports whether it has read the file. The caller holds mu.
func (b *Book) refresh() bool {
	path, _ := b.Console.ConfigFile(contactsFile)
	info, _ := os.Stat(path)
	if b.isRead && (info == nil && b.info == nil || os.SameFile(info, b.info) && info.ModTime().Equal(b.info.ModTime()) && info.Size() == b.info.Size()) {
		return false
	}
	f, err := readUserFile(b.Console, contactsFile)
	b.isRead, b.info, b.lines, b.byKey, b.err = true, info, nil, make(map[crypto.PublicKey]Contact), err
	if err == nil {
		b.lines = parseContacts(f)
	}
	for _, c := range slices.Backward(b.lines) { // the first name of a key wins
		if c.err == nil {
			b.byKey[c.Key] = c.Contact
		}
	}
	return true
}

// warnOfBadLines reports the first few problems of the file.
func (b *Book) warnOfBadLines() {
	const most = 10
	var told []error
	for _, c := range b.lines {
		if c.err != nil && len(told) < most && !slices.Contains(told, c.err) {
			told = append(told, c.err)
			b.Console.Warnf("warning: %v", c.err)
		}
	}
}

// ByKey returns the contact with a key, or else a stranger. A nil Book has no contacts.
func (b *Book) ByKey(key crypto.PublicKey) Contact {
	if b == nil {
		return Contact{Key: key}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.refresh() {
		if b.warnOfBadLines(); b.err != nil {
			b.Console.Warnf("warning: no names are shown: %v", b.err)
		}
	}
	return cmp.Or(b.byKey[key], Contact{Key: key})
}

// All returns the contacts in the order of the file.
func (b *Book) All() (all []Contact, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.refresh() {
		b.warnOfBadLines()
	}
	for _, c := range b.lines {
		if c.err == nil {
			all = append(all, c.Contact)
		}
	}
	return all, b.err
}

// ErrNoContact is wrapped by the error for a name that no contact has.
var ErrNoContact = errors.New("no contact has this name")

// Resolve reads an address, a pairing string or link, or the name of a contact. The text may be a
// misplaced secret, so errors do not quote it.
func (b *Book) Resolve(text string) (c Contact, err error) {
	name, notName := ParseName(text)
	if notName != nil {
		c.Key, c.Pairing, err = ParseContact(text)
		return c, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	isNew := b.refresh()
	i := indexOfName(b.lines, name)
	switch {
	case b.err != nil:
		return c, b.err
	case i >= 0 && b.lines[i].err != nil:
		return c, b.lines[i].err
	case isNew:
		b.warnOfBadLines()
	}
	if i < 0 {
		return c, fmt.Errorf("invalid key or name: %w; give a name from sotto contact list, or an address of 64 hexadecimal digits", noContact(b.lines, name))
	}
	return b.lines[i].Contact, nil
}

func indexOfName(lines []contactLine, name string) int {
	folded := foldName(name)
	return slices.IndexFunc(lines, func(c contactLine) bool { return c.folded == folded })
}

// noContact returns ErrNoContact with a suggestion.
func noContact(lines []contactLine, name string) error {
	names := make(map[string]string)
	for _, c := range lines {
		if c.err == nil {
			names[c.folded] = c.Name
			for word := range strings.FieldsSeq(c.folded) { // people type only a first name
				names[word] = cmp.Or(names[word], c.Name)
			}
		}
	}
	if len(names) == 0 {
		return ErrNoContact
	}
	closest := names[input.Nearest(foldName(name), slices.Sorted(maps.Keys(names)))]
	return fmt.Errorf("%w, and the closest match is %s", ErrNoContact, console.Quote(closest))
}
