package share

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
)

// A guard is the archive.Sink that passes on only what the offer covers, and only in an order in which no
// entry can be reached through a link, or replace another.
type guard struct {
	sink archive.Sink
	done *atomic.Int64 // gets the bytes of files

	coming  []item
	skipped bool     // an item has not come, or a file was dropped
	left    item     // left is what is still to come of the current item.
	data    int64    // the bytes of that which may still take room
	latest  []string // the parts of the latest path
	inside  bool     // inside is set if the latest path is a folder.
	sparse  bool
}

// unpack reads the content into the sink, and refuses all that the offer does not cover. It returns the size of
// the stream, and whether an item or a file was skipped.
func unpack(o *offer, content io.Reader, sink archive.Sink, done *atomic.Int64) (streamed int64, skipped bool, err error) {
	archived, stream := o.split()
	g := &guard{sink: sink, done: done, coming: archived}
	err = readRecords(content, g)
	if err != nil {
		return 0, false, err
	}
	skipped = g.skipped || len(g.coming) > 0
	if stream != nil {
		streamed, err = g.readStream(content, string(stream.Name))
		return streamed, skipped, err
	}
	switch _, err := io.ReadFull(content, make([]byte, 1)); err {
	case nil:
		return 0, false, fmt.Errorf("%w: data follows its end", archive.ErrInvalid)
	case io.EOF:
		return 0, skipped, nil
	default:
		return 0, false, err
	}
}

func (g *guard) readStream(content io.Reader, name string) (size int64, err error) {
	err = g.sink.Add(&archive.Entry{Path: name, Type: archive.File, Perm: 0o666, Size: -1})
	for buffer := make([]byte, archive.BlockSize); err == nil; {
		var n int
		if n, err = content.Read(buffer); err == io.EOF {
			return size, g.sink.EndFile(true)
		}
		if size += int64(n); err == nil {
			g.done.Add(int64(n))
			err = g.sink.Write(buffer[:n])
		}
	}
	return 0, err
}

func (g *guard) Add(e *archive.Entry) error {
	if problem := g.admit(e); problem != "" {
		return fmt.Errorf("%w: %.200q %s", archive.ErrInvalid, e.Path, problem)
	}
	return g.sink.Add(e)
}

const notOffered = "is more than was offered"

// admit returns what is wrong with the entry, or else takes it from what is left of the offer.
func (g *guard) admit(e *archive.Entry) (problem string) {
	parts := strings.Split(e.Path, "/")
	depth := len(parts) - 1
	switch {
	case e.Type != archive.File && e.Type != archive.Folder && e.Type != archive.Link:
		return "is not a file, folder or symbolic link"
	case !archive.IsName(parts[depth]) || len(e.Path) > archive.MaxPath:
		return "is not a valid name"
	case e.Size < 0, e.Type != archive.File && e.Size != 0, len(e.Target) > archive.MaxPath, e.Type != archive.Link && e.Target != "":
		return "has an invalid size or target"
	case depth == 0:
		i := slices.IndexFunc(g.coming, func(it item) bool { return string(it.Name) == e.Path })
		if i < 0 || e.Type == archive.Link || (e.Type == archive.Folder) != (g.coming[i].Kind == kindFolder) {
			return notOffered
		}
		g.left, g.coming, g.skipped = g.coming[i], g.coming[i+1:], g.skipped || i > 0
		g.data = g.left.Size - g.left.Holes
	case depth > len(g.latest), depth == len(g.latest) && !g.inside, !slices.Equal(parts[:depth], g.latest[:depth]):
		return "is not in a folder that precedes it"
	case depth < len(g.latest) && parts[depth] <= g.latest[depth]:
		return "is repeated or out of order"
	}
	g.latest, g.inside, g.sparse = parts, e.Type == archive.Folder, e.Sparse
	if g.left.Size, g.left.Entries = g.left.Size-e.Size, g.left.Entries-1; g.left.Size < 0 || g.left.Entries < 0 {
		return notOffered
	}
	return ""
}

func (g *guard) Write(block []byte) error {
	room := int64(len(block))
	if g.sparse {
		room = archive.DataSize(block)
	}
	if g.data -= room; g.data < 0 {
		return fmt.Errorf("%w: %.200q %s", archive.ErrInvalid, strings.Join(g.latest, "/"), notOffered)
	}
	defer g.done.Add(int64(len(block)))
	return g.sink.Write(block)
}

func (g *guard) Hole(size int64) error {
	defer g.done.Add(size)
	return g.sink.Hole(size)
}

func (g *guard) keep(size int64) error {
	tree, ok := g.sink.(*archive.Tree)
	if !ok {
		return errRecord
	}
	defer g.done.Add(size)
	return tree.Keep(size)
}

func (g *guard) EndFile(whole bool) error {
	g.skipped = g.skipped || !whole
	return g.sink.EndFile(whole)
}
