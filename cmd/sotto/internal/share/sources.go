package share

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// sources is what a sender has, and the offer that describes it.
type sources struct {
	offer    offer
	exclude  *archive.Patterns
	paths    []string           // paths has the path of each item.
	listings []*archive.Listing // listings has the listing of each item that is not a stream.
	problems []notice           // the entries that cannot be read
	scanned  time.Time
}

// findSources makes an item for each path, with a name of its own but no size yet.
func findSources(o *SendOptions) (*sources, error) {
	s := &sources{offer: offer{Version: offerVersion, Text: []byte(o.Text)}, exclude: o.Exclude}
	var streams []string
	kinds := make(map[string]string)
	for _, path := range o.Paths {
		if path != "-" {
			path = console.ArgumentPath(path)
		} else if err := o.Console.CheckStdin(); err != nil {
			return nil, err
		}
		kind, err := kindOf(path)
		switch kinds[path] = kind; {
		case path != "-" && o.Exclude.Match(path, "", kind == kindFolder):
		case err != nil:
			return nil, err
		case kind == kindStream:
			streams = append(streams, path)
		default:
			s.paths = append(s.paths, path)
		}
	}
	switch s.paths = append(s.paths, streams...); {
	case len(streams) > 1:
		return nil, fmt.Errorf("both %s and %s are streams of unknown size, and only one can be sent at a time", streams[0], streams[1])
	case len(s.paths) == 0 && len(o.Paths) > 0:
		return nil, errors.New("--exclude matches every PATH")
	}
	taken := make(map[string]bool)
	for _, path := range s.paths {
		own := "stdin"
		if path != "-" {
			own = archive.BaseName(path)
		}
		name := cmp.Or(o.Name, own)
		for n := 2; taken[name]; n++ {
			name = files.NumberedName(own, n)
		}
		if taken[name] = true; name != cmp.Or(o.Name, own) {
			o.Console.Warnf("%s is offered as %s, because another path has the same name", path, name)
		}
		s.offer.Items = append(s.offer.Items, item{Name: []byte(name), Kind: kinds[path], Entries: 1})
	}
	return s, nil
}

// A noSourceError says that an argument names no file, so that it may be meant as text.
type noSourceError struct{ err error }

func (e *noSourceError) Unwrap() error { return e.err }

func (e *noSourceError) Error() string {
	return e.err.Error() + "; the arguments are files or folders, and text goes after -m"
}

func kindOf(path string) (string, error) {
	if path == "-" {
		return kindStream, nil
	}
	switch info, err := os.Stat(path); {
	case err != nil:
		return "", &noSourceError{err}
	case info.IsDir():
		return kindFolder, nil
	case info.Mode()&fs.ModeNamedPipe != 0, info.Mode().IsRegular() && archive.IsGenerated(path):
		return kindStream, nil
	case archive.TypeOf(path, info.Mode()) != 0:
		return kindFile, nil
	}
	return "", fmt.Errorf("%s is not a regular file, folder or pipe; to send what it yields, give it as standard input to sotto share -", path)
}

// scan brings the offer up to date, unless it is fresh, and returns its message.
func (s *sources) scan(ctx context.Context) ([]byte, error) {
	if time.Since(s.scanned) > time.Second {
		if err := await(ctx, s.list); err != nil {
			return nil, err
		}
		s.scanned = time.Now()
	}
	message, err := json.Marshal(s.offer)
	if len(message) >= channel.MaxMessage {
		return nil, fmt.Errorf("%d paths and their text are too much for one offer; share the folder that contains them", len(s.paths))
	}
	return append([]byte{msgOffer}, message...), err
}

func (s *sources) list() error {
	s.listings, s.problems = nil, nil
	archived, _ := s.offer.split()
	for i := range archived {
		it := &archived[i]
		packer := archive.Packer{Exclude: s.exclude, LeftOut: func(path string, why error) error {
			switch {
			case !strings.Contains(path, "/"):
				return &toldError{fmt.Errorf("cannot share %s: %w", s.paths[i], why), fmt.Sprintf("cannot share %s: %v", path, why)}
			case why != archive.ErrSpecial && why != archive.ErrVanished:
				s.problems = append(s.problems, leftOut(path, why))
			}
			return nil
		}}
		listing, err := packer.Scan(s.paths[i], string(it.Name))
		if err != nil {
			return err
		}
		if it.Kind = kindFile; listing.IsFolder() { // it may have been replaced since the start
			it.Kind = kindFolder
		}
		s.listings = append(s.listings, listing)
		it.Size, it.Holes, it.Entries = listing.Totals()
	}
	return nil
}

// warn tells the user what may be a reason not to pass the code on.
func (s *sources) warn(con *console.Console) {
	for _, n := range s.problems[:min(len(s.problems), maxListed)] {
		con.Warnf("%s will be left out: %s", n.Path, n.Reason)
	}
	if more := len(s.problems) - maxListed; more > 0 {
		con.Warnf("%d more entries will be left out", more)
	}
	for _, pattern := range s.exclude.Unused() {
		con.Warnf("--exclude %s matches nothing", console.ShellWord(pattern))
	}
}
