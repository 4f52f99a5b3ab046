package group

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client"
)

const recordVersion = 1

// A record is what the program keeps of a group, beside the client's state. It is read before connecting,
// since it names the relay.
type record struct {
	Version  int              `json:"version"`
	Group    string           `json:"group"` // OWNER/ID
	Name     string           `json:"name"`  // for commands; unlike the title, no other member can change or reuse it
	Title    string           `json:"title"`
	As       string           `json:"as"` // the user's name in the group
	Relay    string           `json:"relay"`
	RelayKey crypto.PublicKey `json:"relay_key"`

	owner crypto.PublicKey
	id    crypto.GroupID
}

func fullName(owner crypto.PublicKey, id crypto.GroupID) string {
	return owner.String() + "/" + hex.EncodeToString(id[:])
}

// A shelf is the directory of an identity's records and reading positions. Each file is replaced atomically.
type shelf struct {
	dir     string
	console *console.Console
}

func shelfOf(a *account.Account) (shelf, error) {
	file, err := account.IdentityPath(a.Console, a.IdentityFile)
	return shelf{filepath.Join(file+account.StateSuffix, "groups"), a.Console}, err
}

func (s shelf) path(group, suffix string) string {
	return filepath.Join(s.dir, strings.Replace(group, "/", "-", 1)+suffix)
}

func readRecord(path string) (r *record, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if r = new(record); json.Unmarshal(b, r) == nil && r.Version == recordVersion {
		if r.owner, r.id, err = client.ParseGroupName(r.Group); err == nil {
			return r, nil
		}
	}
	return nil, fmt.Errorf("%s is damaged or was written by a newer version; update sotto, or delete the file and run sotto group list", path)
}

// all returns the records that can be read, by name, and the errors of the others.
func (s shelf) all() (all []*record, problem error) {
	entries, err := os.ReadDir(s.dir)
	if !errors.Is(err, fs.ErrNotExist) {
		problem = err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".json" {
			continue
		} else if r, err := readRecord(filepath.Join(s.dir, e.Name())); err == nil {
			all = append(all, r)
		} else if !errors.Is(err, fs.ErrNotExist) {
			problem = err
		}
	}
	slices.SortFunc(all, func(a, b *record) int { return cmp.Compare(a.Name, b.Name) })
	return all, problem
}

// find returns the record with a name or an OWNER/ID, or nil.
func (s shelf) find(name string) (*record, error) {
	all, problem := s.all()
	all = slices.DeleteFunc(all, func(r *record) bool { return !account.IsSameName(r.Name, name) && !strings.EqualFold(r.Group, name) })
	switch len(all) {
	case 0:
		return nil, problem
	case 1:
		return all[0], nil
	}
	return nil, fmt.Errorf("several groups are called %q; give one's OWNER/ID from sotto group list --json", name)
}

// add stores the record of a group at the relay of a, under an unused name that is made of its title. If there
// is one already, it keeps its names.
func (s shelf) add(a *account.Account, owner crypto.PublicKey, id crypto.GroupID, title, as string) (*record, error) {
	r := &record{recordVersion, fullName(owner, id), "", title, as, a.Address, a.Status().RelayKey, owner, id}
	switch old, err := readRecord(s.path(r.Group, ".json")); {
	case err == nil:
		r.Name, r.Title, r.As = old.Name, cmp.Or(old.Title, title), cmp.Or(as, old.As)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	default:
		all, _ := s.all()
		base := cmp.Or(account.CleanName(title), "group")
		if name, err := account.ParseName(title); err == nil && owner == a.Key {
			r.Name = name
		} else {
			r.Name = base
		}
		for n := 2; slices.ContainsFunc(all, func(o *record) bool { return account.IsSameName(o.Name, r.Name) }); n++ {
			r.Name = fmt.Sprintf("%s-%d", base, n)
		}
	}
	b, _ := json.Marshal(r) // it cannot fail
	return r, s.write(r, ".json", b)
}

func (s shelf) write(r *record, suffix string, content []byte) error {
	err := os.MkdirAll(s.dir, 0o700)
	if err == nil {
		err = files.WriteAtomic(s.path(r.Group, suffix), content)
	}
	if err != nil {
		return fmt.Errorf("cannot save state in %s: %w; check the free space and permissions", s.dir, err)
	}
	return nil
}

func (s shelf) remove(r *record) error {
	_ = os.Remove(s.path(r.Group, positionSuffix)) // there may be none
	return os.Remove(s.path(r.Group, ".json"))
}

// nameOf returns how to name a group in a command.
func (s shelf) nameOf(owner crypto.PublicKey, id crypto.GroupID) string {
	if r, err := readRecord(s.path(fullName(owner, id), ".json")); err == nil {
		return console.ShellWord(r.Name)
	}
	return fullName(owner, id)
}
