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
	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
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
	Former   *forward.Place   `json:"former,omitempty"`  // the relay before the latest move
	Earlier  forward.Trail    `json:"earlier,omitempty"` // those before that

	TitleSerial int64 `json:"title_serial,omitempty"`
	Secondhand  bool  `json:"secondhand,omitempty"` // the title is not the owner's word

	owner crypto.PublicKey
	id    crypto.GroupID
}

func (r *record) place() forward.Place { return forward.Place{Relay: r.Relay, RelayKey: r.RelayKey} }

func (r *record) trail() forward.Trail {
	if r.Former == nil {
		return nil
	}
	return r.Earlier.Then(*r.Former)
}

func (r *record) title() chat.Title {
	return chat.Title{Text: r.Title, Serial: r.TitleSerial, ByOwner: r.Title != "" && !r.Secondhand}
}

func (r *record) setTitle(t chat.Title) {
	r.Title = t.Text
	r.TitleSerial = t.Serial
	r.Secondhand = !t.ByOwner
}

func fullName(owner crypto.PublicKey, id crypto.GroupID) string {
	return owner.String() + "/" + hex.EncodeToString(id[:])
}

// A shelf is the directory of an identity's records and reading positions. Each file is replaced atomically.
type shelf struct {
	dir        string    // empty for an identity without a file
	isReadOnly bool      // what is added goes to unsaved
	unsaved    []*record // these take the place of stored ones
}

func shelfOf(a *account.Account) *shelf {
	dir, err := a.StatePath()
	if dir == "" || err != nil { // which loading the identity reports
		return &shelf{}
	}
	return &shelf{dir: filepath.Join(dir, "groups")}
}

func (s *shelf) path(group, suffix string) string {
	return filepath.Join(s.dir, strings.Replace(group, "/", "-", 1)+suffix)
}

func readRecord(path string) (r *record, err error) {
	b, err := input.ReadRaw(path)
	if err != nil {
		return nil, account.WithRemedy(err)
	}
	if r = new(record); json.Unmarshal(b, r) == nil && r.Version == recordVersion {
		if r.owner, r.id, err = client.ParseGroupName(r.Group); err == nil {
			return r, nil
		}
	}
	return nil, fmt.Errorf("%s is %w; update sotto, or delete the file and run sotto group list", path, errDamagedRecord)
}

var errDamagedRecord = errors.New("damaged or was written by a newer version")

func (s *shelf) isDamaged(group string) bool {
	_, err := readRecord(s.path(group, ".json"))
	return errors.Is(err, errDamagedRecord)
}

// all returns the records that can be read, by name, and the errors of the others.
func (s *shelf) all() (all []*record, problem error) {
	entries, err := os.ReadDir(s.dir)
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) { // a command that needs to write says so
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
	for _, r := range s.unsaved {
		all = append(slices.DeleteFunc(all, func(o *record) bool { return o.Group == r.Group }), r)
	}
	slices.SortFunc(all, func(a, b *record) int { return cmp.Compare(a.Name, b.Name) })
	return all, problem
}

// find returns the record with a name or an OWNER/ID, or nil.
func (s *shelf) find(name string) (*record, error) {
	all, problem := s.all()
	all = slices.DeleteFunc(all, func(r *record) bool { return !account.IsSameName(r.Name, name) && !strings.EqualFold(r.Group, name) })
	switch len(all) {
	case 0:
		if s.isReadOnly && errors.Is(problem, errDamagedRecord) { // the session has warned of it
			return nil, nil
		}
		return nil, problem
	case 1:
		return all[0], nil
	}
	return nil, errSameName(name)
}

func errSameName(name string) error {
	return fmt.Errorf("several groups are called %s; give one's OWNER/ID from sotto group list --json", console.Quote(name))
}

// A naming has what is known of a group's names. Each may be empty.
type naming struct {
	alias string // that the user has given it on another machine
	title chat.Title
	as    string // the user's name in the group
}

// add stores the record of a group at the relay of a. If there is one already, it keeps its names.
// via has the relays that the group has passed since then.
func (s *shelf) add(
	a *account.Account, owner crypto.PublicKey, id crypto.GroupID, n naming, via ...forward.Place,
) (*record, error) {
	r := &record{
		Version: recordVersion, Group: fullName(owner, id), As: n.as,
		Relay: a.Address, RelayKey: a.Status().RelayKey, owner: owner, id: id,
	}
	r.setTitle(n.title)
	all, _ := s.all()
	if i := slices.IndexFunc(all, func(o *record) bool { return o.Group == r.Group }); i >= 0 {
		r.Name, r.As = all[i].Name, cmp.Or(n.as, all[i].As)
		r.setTitle(cmp.Or(all[i].title(), n.title))
		trail := all[i].trail()
		if all[i].Relay != r.Relay {
			trail = trail.Then(all[i].place())
		}
		trail = trail.Then(via...).Then(r.place())
		if last := len(trail) - 2; last >= 0 {
			r.Former = &trail[last]
			r.Earlier = trail[max(last+1-forward.MaxMoves, 0):last]
		}
	} else if _, err := readRecord(s.path(r.Group, ".json")); !s.isReadOnly && !errors.Is(err, fs.ErrNotExist) && err != nil {
		return nil, err
	} else {
		r.Name = s.newName(r, n.alias, owner == a.Key, all)
	}
	return r, s.save(r)
}

func (s *shelf) save(r *record) error {
	if s.isReadOnly {
		s.unsaved = append(s.unsaved, r)
		return nil
	}
	b, _ := json.Marshal(r) // it cannot fail
	return s.write(r, ".json", b)
}

// newName returns a name that none of the other records has. It is made of the alias, or else of the title, which any member
// may have chosen. That is only safe if the user sees the result and it stays, so it takes a shelf that can be written.
func (s *shelf) newName(r *record, alias string, isOwn bool, others []*record) string {
	if alias == "" && s.isReadOnly {
		return r.Group
	}
	base, err := ParseTitle(cmp.Or(alias, r.Title))
	if err != nil || alias == "" && !isOwn {
		base = nameFromTitle(cmp.Or(alias, r.Title))
	}
	name := base
	for n := 2; slices.ContainsFunc(others, func(o *record) bool { return account.IsSameName(o.Name, name) }); n++ {
		name = numbered(base, n)
	}
	return name
}

func (s *shelf) write(r *record, suffix string, content []byte) error {
	err := files.MakeDir(s.dir)
	if err == nil {
		err = files.WriteAtomic(s.path(r.Group, suffix), content)
	}
	if err != nil {
		return fmt.Errorf("cannot save state in %s: %w", s.dir, account.WithRemedy(err))
	}
	return nil
}

func (s *shelf) remove(r *record) error {
	_ = os.Remove(s.path(r.Group, positionSuffix)) // there may be none
	return account.WithRemedy(os.Remove(s.path(r.Group, ".json")))
}

// nameOf returns how to name a group in a command.
func (s *shelf) nameOf(owner crypto.PublicKey, id crypto.GroupID) string {
	if r, err := readRecord(s.path(fullName(owner, id), ".json")); err == nil {
		return console.ShellWord(r.Name)
	}
	return fullName(owner, id)
}
