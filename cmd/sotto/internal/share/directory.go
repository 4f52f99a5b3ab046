package share

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
)

// A directory is the destination that saves the items in a folder, and keeps them for later if the transfer fails.
type directory struct {
	console *console.Console
	path    string
	target  *archive.Target
	asked   bool   // asked is set if the user is asked before the offer is accepted.
	link    string // the fingerprint of the link that is fetched; empty for a code

	offer     *offer
	stage     *archive.Stage      // nil before prepare and after close
	leftovers []*archive.Leftover // leftovers are the earlier transfers that will be resumed.
	busy      bool                // another one was still in use
}

func (d *directory) prepare(o *offer) (err error) {
	if d.stage, err = d.target.NewStage(); err != nil {
		if files.IsDiskFull(err) {
			return explainWrite(d.path, err)
		}
		return &slipError{fmt.Sprintf("the folder is not writable (%v)", errors.Unwrap(err)), "choose another with --dir"}
	}
	d.offer = o
	d.stage.SetLink(d.link)
	return d.checkRoom(o.room()-d.findLeftovers(), o.holes())
}

func (d *directory) checkRoom(room, holes int64) error {
	free, known := files.FreeSpace(d.path)
	if known && holes > 0 && room+holes > free && !d.stage.KeepsHoles() {
		room += holes
	}
	if known && room > free {
		return &toldError{fmt.Errorf("no space on the disk of %s: the offer needs %s, and %s are free; free some space there or choose another --dir, and %s",
			d.path, console.InUnits(room), console.InUnits(free), d.wording("ask for a new code", "run this again")), "the disk is too full for this offer"}
	}
	return nil
}

func (d *directory) wording(forCode, forLink string) string {
	if d.link != "" {
		return forLink
	}
	return forCode
}

// findLeftovers tells the user of other transfers in the folder, and returns the room of what can be resumed.
func (d *directory) findLeftovers() (kept int64) {
	o := d.offer
	d.releaseLeftovers()
	for _, l := range d.stage.Leftovers(o.resumable()) {
		names := listNames(l.Names)
		switch {
		case l.CanResume():
			d.leftovers = append(d.leftovers, l)
			if l.Size > 0 {
				kept += l.Size + l.Files*archive.PageSize
				d.console.Warnf("%s of %s arrived earlier; %s", console.InUnits(l.Size), names,
					d.wording("what the other side confirms is not sent again", "the download continues from there"))
			}
			if len(l.Others) > 0 {
				d.console.Warnf("accepting discards what has arrived of %s, which this offer lacks; to keep that, have it shared too", listNames(l.Others))
			}
		case l.InUse && l.Matches:
			d.busy = true
			d.console.Warnf("another sotto get is still receiving %s here; to continue from its data, end it before this one accepts", names)
		case l.InUse:
		case l.Names == nil:
			d.console.Warnf("%s is left from another transfer; if that has ended, delete the folder", l.Path)
		default:
			d.console.Warnf("%s has an unfinished transfer of %s; repeat that to continue, or delete the folder to discard it", l.Path, names)
		}
	}
	return kept
}

func (d *directory) releaseLeftovers() {
	for _, l := range d.leftovers {
		l.Release()
	}
	d.leftovers = nil
}

func listNames(names [][]byte) string {
	const shown = 3
	list := string(bytes.Join(names[:min(len(names), shown)], []byte(", ")))
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return list
}

func (d *directory) taken(name string) bool { return d.target.Taken(name) }

func (d *directory) place() string {
	if d.path == "." {
		return "Save in the current folder"
	}
	return "Save in " + console.Printable(d.path)
}

func (d *directory) begin(_ *link, announce func(notice) error) (archive.Sink, error) {
	d.lookAgain()
	return d.beginTree(d.offer.resumable(), d.offer, announce)
}

// lookAgain finds a leftover whose transfer the user has ended since the question.
func (d *directory) lookAgain() {
	if d.busy && d.asked {
		d.findLeftovers()
	}
}

// openDownload returns the file for the content of the link, with what has arrived earlier.
func (d *directory) openDownload() (*os.File, error) {
	d.lookAgain()
	defer d.releaseLeftovers()
	return d.stage.OpenDownload(d.offer.resumable(), d.leftovers)
}

// beginTree returns the sink for the entries of o. names are what a later transfer can resume.
func (d *directory) beginTree(names [][]byte, o *offer, announce func(notice) error) (archive.Sink, error) {
	_, entries := o.totals()
	tree, err := d.stage.Begin(names, entries, d.leftovers)
	if err != nil {
		return nil, err
	}
	tree.LeftOut = func(path string, why error) error { return announce(leftOut(path, why)) }
	tree.Renamed = func(path, name string) error { return announce(notice{Path: []byte(path), SavedAs: []byte(name)}) }
	return tree, nil
}

func (d *directory) commit(ready func() error) ([]archive.Saved, error) { return d.stage.Commit(ready) }

func (d *directory) close(failed bool) {
	if d.stage == nil {
		return
	}
	d.releaseLeftovers()
	if failed && d.stage.HasData() {
		d.stage.Leave()
		d.console.Warnf("what has arrived is kept in %s; to continue, repeat %s; to discard it, delete that folder",
			d.stage.Path(), d.wording("both commands with a new code", "this command"))
	} else if err := d.stage.Remove(); err != nil {
		d.console.Warnf("cannot remove %s: %v; delete that folder", d.stage.Path(), err)
	}
	d.stage = nil
}

// explainWrite explains an error of the file system.
func explainWrite(dir string, err error) error {
	var cause error
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		cause = e.Err
	} else if e, ok := errors.AsType[*os.LinkError](err); ok {
		cause = e.Err
	}
	switch {
	case errors.As(err, new(*toldError)):
	case files.IsDiskFull(err):
		return &toldError{fmt.Errorf("no space left on the disk of %s; free some space there, or choose another --dir", dir), "the disk is full"}
	case cause != nil:
		return &toldError{fmt.Errorf("cannot write to %s: %w; correct that, or choose another --dir", dir, err), "cannot write a file: " + cause.Error()}
	}
	return err
}
