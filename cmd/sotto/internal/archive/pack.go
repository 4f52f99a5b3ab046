package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Packer reads files and folders. It follows no symbolic link but those that it is given, and reads a
// file once for each of its hard links.
type Packer struct {
	Exclude *Patterns // may be nil

	// LeftOut is called for each entry that is neither excluded nor read whole. Its error ends the reading.
	LeftOut func(path string, why error) error

	// Recheck makes Pack look at each folder again when it has been read, for entries that have appeared meanwhile.
	Recheck bool

	block []byte
}

// A Listing records what a file or folder had when it was scanned.
type Listing struct {
	name        string
	kind        Type
	size, holes int64
	children    []Listing // sorted by name
}

// IsFolder reports whether a folder was listed.
func (l *Listing) IsFolder() bool { return l.kind == Folder }

// Totals returns the bytes of all files, how many of those are in holes, and the number of entries.
func (l *Listing) Totals() (size, holes, entries int64) {
	size, holes, entries = l.size, l.holes, 1
	for i := range l.children {
		s, h, e := l.children[i].Totals()
		size, holes, entries = size+s, holes+h, entries+e
	}
	return size, holes, entries
}

// child returns the listing of an entry of the folder. It has no kind if there was none.
func (l *Listing) child(name string) *Listing {
	if l == nil {
		return nil
	}
	i, found := slices.BinarySearchFunc(l.children, name, func(c Listing, name string) int { return strings.Compare(c.name, name) })
	if !found {
		return &Listing{}
	}
	return &l.children[i]
}

// Scan lists a file or folder that is to be sent under the given name.
func (p *Packer) Scan(file, name string) (*Listing, error) {
	l, err := p.scan(file, name, topType(file))
	return &l, err
}

// topType follows a link. If the file cannot be found, opening it will tell why.
func topType(file string) Type {
	info, err := os.Stat(file)
	if err != nil || info.Mode().Type() == fs.ModeIrregular {
		return File
	}
	return TypeOf(file, info.Mode())
}

func (p *Packer) scan(file, path string, t Type) (Listing, error) {
	s, why := openSource(file, path, t)
	if why != nil {
		return Listing{}, p.LeftOut(path, why)
	}
	defer s.close()
	l := Listing{kind: t, size: s.Size, holes: s.holes(), children: make([]Listing, 0, len(s.children))}
	err := p.eachChild(file, s, func(file, path, name string, t Type) error {
		child, err := p.scan(file, path, t)
		if child.name = name; child.kind != 0 {
			l.children = append(l.children, child)
		}
		return err
	})
	return l, err
}

func (p *Packer) eachChild(dir string, s *source, visit func(file, path, name string, t Type) error) error {
	for _, d := range s.children {
		file, path := dir+string(filepath.Separator)+d.Name(), s.Path+"/"+d.Name() // Join would resolve .. after a link wrongly
		if p.Exclude.Match(file, path, d.IsDir()) || d.IsDir() && strings.HasPrefix(d.Name(), stagePrefix) {
			continue
		}
		if err := visit(file, path, d.Name(), TypeOf(file, d.Type())); err != nil {
			return err
		}
	}
	return nil
}

// Pack reads a file or folder into the sink, under the given name. If listed is not nil, it leaves out the
// entries that have appeared or grown since then, so that the totals hold. It fails if the folder itself
// goes away meanwhile, as when its drive is unplugged.
func (p *Packer) Pack(sink Sink, file, name string, listed *Listing) error {
	if p.block == nil {
		p.block = make([]byte, BlockSize)
	}
	before, _ := os.Stat(file) // after an error, it is left out as a whole
	watching := *p
	watching.LeftOut = func(path string, why error) error {
		if now, err := os.Stat(file); path != name && (err != nil || !os.SameFile(before, now)) {
			return fmt.Errorf("%s was moved or removed while it was being read", name)
		}
		return p.LeftOut(path, why)
	}
	return watching.pack(sink, file, name, topType(file), listed)
}

func (p *Packer) pack(sink Sink, file, path string, t Type, listed *Listing) error {
	s, why := openSource(file, path, t)
	if why == nil {
		defer s.close()
		why = listed.covers(s)
	} else if why == ErrSpecial && listed != nil && listed.kind != 0 {
		why = errReplaced
	}
	if why != nil {
		return p.LeftOut(path, why)
	}
	s.Sparse = listed != nil && listed.holes > 0
	if err := sink.Add(&s.Entry); err != nil {
		return err
	}
	if t == File {
		why, err := p.readFile(sink, s, listed)
		if err == nil && why != nil {
			err = p.LeftOut(path, why)
		}
		if err != nil {
			return err
		}
		return sink.EndFile(why == nil)
	}
	if t == Link {
		return nil
	}
	if err := p.reportVanished(s, listed); err != nil {
		return err
	}
	err := p.eachChild(file, s, func(file, path, name string, t Type) error { return p.pack(sink, file, path, t, listed.child(name)) })
	if err != nil || !p.Recheck {
		return err
	}
	return p.reportAppeared(file, s)
}

func (p *Packer) reportAppeared(dir string, s *source) error {
	if info, err := os.Stat(dir); err != nil || info.ModTime().Equal(s.ModTime) {
		return nil
	}
	now, _ := os.ReadDir(dir) // what was offered has been read in any case
	added := &source{Entry: s.Entry, children: slices.DeleteFunc(now, func(d fs.DirEntry) bool { return s.has(d.Name()) })}
	return p.eachChild(dir, added, func(_, path, _ string, t Type) error {
		if t == 0 {
			return p.LeftOut(path, ErrSpecial)
		}
		return p.LeftOut(path, errAppeared)
	})
}

// covers returns a reason if s is more than what was listed.
func (l *Listing) covers(s *source) error {
	switch {
	case l == nil:
	case l.kind == 0:
		return errAppeared
	case l.kind != s.Type:
		return errReplaced
	case l.size < s.Size:
		return ErrGrown
	}
	return nil
}

func (p *Packer) reportVanished(s *source, listed *Listing) (err error) {
	for i := 0; listed != nil && i < len(listed.children) && err == nil; i++ {
		if name := listed.children[i].name; !s.has(name) {
			err = p.LeftOut(s.Path+"/"+name, ErrVanished)
		}
	}
	return err
}

// readFile passes the content to the sink. It returns why the file is not whole, or the sink's error.
func (p *Packer) readFile(sink Sink, s *source, listed *Listing) (why, err error) {
	var data int64
	for at, dataEnd := int64(0), int64(0); at < s.Size; {
		if s.Sparse && at >= dataEnd {
			var start int64
			if start, dataEnd = nextData(s.file, at, s.Size); start < s.Size {
				start -= start % BlockSize
			}
			if start > at {
				if err := sink.Hole(start - at); err != nil {
					return nil, err
				}
				at = start
				continue
			}
		}
		block := p.block[:min(BlockSize, s.Size-at)]
		switch _, err := s.file.ReadAt(block, at); {
		case errors.Is(err, io.EOF) && s.changed() == nil:
			return errNoSize, nil
		case errors.Is(err, io.EOF):
			return errChanged, nil
		case err != nil:
			return unreadable(err), nil
		}
		if s.Sparse {
			if data += DataSize(block); data > listed.size-listed.holes {
				return ErrGrown, nil
			}
		}
		if err := sink.Write(block); err != nil {
			return nil, err
		}
		at += int64(len(block))
	}
	if s.Size == 0 {
		if n, err := s.file.ReadAt(p.block[:1], 0); n > 0 {
			return cmp.Or(s.changed(), errNoSize), nil
		} else if err != io.EOF {
			return unreadable(err), nil
		}
	}
	return s.changed(), nil
}
