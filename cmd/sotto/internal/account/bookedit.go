package account

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
)

// edit lets change work on the current lines of the file, under its lock.
func (b *Book) edit(ctx context.Context, change func(*userFile, []contactLine) error) error {
	return editUserFile(ctx, b.Console, contactsFile, func(f *userFile) error { return change(f, parseContacts(f)) })
}

// Prepare fails if no contact could be saved under this name, which may be empty. It returns the
// contact that has the name already, or else the zero value.
func (b *Book) Prepare(ctx context.Context, name string) (holder Contact, _ error) {
	err := b.edit(ctx, func(_ *userFile, lines []contactLine) (err error) {
		if i := indexOfName(lines, name); i >= 0 && name != "" {
			holder, err = lines[i].Contact, lines[i].err
		}
		return err
	})
	return holder, err
}

// KeyText returns the pairing string, or else the address.
func (c Contact) KeyText() string {
	if c.Pairing != nil {
		return c.Pairing.String()
	}
	return c.Key.String()
}

// Add adds a contact, or updates the one with the same name and key.
func (b *Book) Add(ctx context.Context, c Contact) error {
	return b.edit(ctx, func(f *userFile, lines []contactLine) error {
		var line input.Line
		switch i := indexOfName(lines, c.Name); {
		case i < 0:
		case lines[i].err != nil:
			return lines[i].err
		case lines[i].Key != c.Key:
			return fmt.Errorf("%s has another key; choose another name, or first run sotto contact remove", lines[i].Label())
		default:
			line = lines[i].line
		}
		f.set(line, c.Name, c.KeyText())
		return nil
	})
}

// Remove removes the lines with a name, even bad ones.
func (b *Book) Remove(ctx context.Context, name string) error {
	return b.edit(ctx, func(f *userFile, lines []contactLine) error {
		i := indexOfName(lines, name)
		if i < 0 {
			return noContact(lines, name)
		}
		for _, c := range lines {
			if c.folded == lines[i].folded {
				f.remove(c.line)
			}
		}
		return nil
	})
}

// ErrNameTaken means that a name belongs to a contact with another key.
var ErrNameTaken = errors.New("the name belongs to another key")

// SavePeer saves somebody with whom the user has paired, and returns the name that it has used. That
// is peer.Name, which the user has chosen, or else the name that the key already has, the peer's own
// suggestion, or words of its fingerprint. A name that belongs to somebody else gets a number; if that
// is peer.Name, the peer is saved all the same, and the error is ErrNameTaken.
func (b *Book) SavePeer(ctx context.Context, peer Contact, suggestion string) (name string, _ error) {
	err := b.edit(ctx, func(f *userFile, lines []contactLine) error {
		var known, others []contactLine
		for _, c := range lines {
			if c.err == nil && c.Key == peer.Key {
				known = append(known, c)
				f.set(c.line, c.Name, peer.KeyText())
			} else {
				others = append(others, c)
			}
		}
		var line input.Line
		switch i := indexOfName(known, peer.Name); {
		case len(known) > 0 && (i >= 0 || peer.Name == "" || indexOfName(others, peer.Name) >= 0):
			name = known[max(i, 0)].Name
			return nil
		case len(known) > 0:
			name, line = peer.Name, known[0].line
		case peer.Name != "" && indexOfName(others, peer.Name) < 0:
			name = peer.Name
		default:
			words := strings.Join(strings.Fields(peer.Key.Fingerprint())[:2], "-")
			name = unusedName(others, cmp.Or(CleanName(peer.Name), CleanName(suggestion), words))
		}
		f.set(line, name, peer.KeyText())
		return nil
	})
	if err == nil && peer.Name != "" && foldName(name) != foldName(peer.Name) {
		err = ErrNameTaken
	}
	return name, err
}

// unusedName numbers a name if it resembles one of the lines.
func unusedName(lines []contactLine, base string) string {
	taken := make(map[string]bool)
	for _, c := range lines {
		for _, outline := range outlinesOf(c.Name) {
			taken[outline] = true
		}
	}
	isTaken := func(outline string) bool { return taken[outline] }
	name := base
	for n := 2; slices.ContainsFunc(outlinesOf(name), isTaken); n++ {
		suffix := "-" + strconv.Itoa(n)
		name = cutName(base, maxName-len(suffix)) + suffix
	}
	return name
}
