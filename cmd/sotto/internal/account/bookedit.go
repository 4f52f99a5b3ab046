package account

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
)

// edit lets change work on the current lines of the file, under its lock.
func (b *Book) edit(ctx context.Context, change func(*userFile, []contactLine) error) error {
	return editUserFile(ctx, b.Console, contactsFile, func(f *userFile) error { return change(f, parseContacts(f)) })
}

// CheckWritable fails if a contact could not be saved.
func (b *Book) CheckWritable(ctx context.Context) error {
	return b.edit(ctx, func(*userFile, []contactLine) error { return nil })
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

// SavePeer saves somebody with whom the user has paired, and returns the name that it has used. That
// is peer.Name, which the user has chosen, or else the name that the key already has, the peer's own
// suggestion, or words of its fingerprint. A name that belongs to somebody else gets a number.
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
			name = unusedName(others, cmp.Or(cleanName(peer.Name), cleanName(suggestion), words))
		}
		f.set(line, name, peer.KeyText())
		return nil
	})
	return name, err
}

// unusedName numbers a name if it resembles one of the lines.
func unusedName(lines []contactLine, base string) string {
	taken := make(map[string]bool)
	for _, c := range lines {
		taken[outline(c.Name)] = true
	}
	name := base
	for n := 2; taken[outline(name)]; n++ {
		name = base + "-" + strconv.Itoa(n)
	}
	return name
}
