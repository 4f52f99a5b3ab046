package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/forward"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
	"github.com/sotto-relay/sotto/frame"
	disk "github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	positionSuffix = ".position" // of a file with the text of a history.Cursor, which has a version
	saveEvery      = 256         // entries
)

var emptyLines = regexp.MustCompile(`\n[\s\pZ]*\n`)

// ReadOptions holds the arguments of sotto read.
type ReadOptions struct {
	*Options
	Last   int       // negative unless the command starts near the end
	After  *Position // nil to start at the remembered position
	Follow bool
	Files  mail.Folder // without a Dir, files are not saved
}

type reader struct {
	*session
	folder   *mail.Folder
	position history.Cursor
	after    *Position // what the user has called the position, until that moves
	keeps    bool      // the position is remembered
	unsaved  int       // entries since it was last written
	missed   int       // files that could not be saved

	home    *session      // at the group's present relay; session is another while a former relay is read
	visited forward.Trail // the relays that have been read, or are being read

	cannotShow  bool // printing a message or saving its file has failed
	notedExpiry bool
}

// A line is the JSON form of a message, a file, a deletion, a gap or a position.
type line struct {
	Type    string     `json:"type"`
	ID      string     `json:"id,omitempty"`
	From    string     `json:"from,omitempty"`
	Contact string     `json:"contact,omitempty"`
	Name    string     `json:"name,omitempty"`
	Own     bool       `json:"own,omitempty"`
	Former  bool       `json:"former,omitempty"`
	Time    time.Time  `json:"time,omitzero"`
	Text    string     `json:"text,omitempty"`
	File    *chat.File `json:"file,omitempty"`
	Path    string     `json:"path,omitempty"`
	Error   string     `json:"error,omitempty"`

	Resume history.Cursor `json:"resume"` // for --after, to go on after this line
}

// Read prints a group's messages.
func Read(ctx context.Context, o *ReadOptions) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.isAboutChat, s.isEndless, s.mayLackState = true, o.Follow, o.Last >= 0 || o.After != nil
	r := &reader{session: s, home: s, folder: &o.Files}
	hasStarted := false // if the group moves, the function below runs again, and goes on from the position
	err = s.run(ctx, func(ctx context.Context, s *session) error {
		err := s.open(ctx)
		if err == nil && !hasStarted {
			hasStarted = true
			err = r.start(ctx, o)
		}
		if err == nil && o.Last == 0 && o.JSON && !o.Follow {
			err = r.print(line{Type: "position", Resume: r.position}, "")
		}
		if err != nil || o.Last >= 0 && !o.Follow {
			return err
		}
		r.visited = forward.Trail{s.here()}
		return r.readOn(ctx, o.Follow)
	})
	if err = cmp.Or(err, r.savePosition()); err == nil && r.missed > 0 && !o.Follow {
		return fmt.Errorf("%w: files that were not saved: %d; --last reads them again", console.ErrIncomplete, r.missed)
	}
	return err
}

// readOn prints the updates after the position, with what is unread at former relays.
func (r *reader) readOn(ctx context.Context, follows bool) error {
	isHome := r.session == r.home
	isFirst, mayHaveMoved := true, false
	for u, err := range r.chat.Updates(ctx, r.position) {
		visited := len(r.visited)
		if err == nil && isFirst && visited == 1 && (u.Gap || resumeAt(r.position) == "") {
			err = r.readFormer(ctx)
		}
		isFirst, r.after = false, nil
		if err == nil && len(r.visited) == visited {
			err = r.readAbsence(ctx, u)
		}
		if err != nil {
			return err
		}
		if len(r.visited) > visited {
			break // and begin again, with a position that includes what was read there
		}
		if u.Expired && !u.Gap {
			r.noteExpiry(ctx)
		}
		if !isHome && u.From != r.group.Owner() { // a former relay learns of no later removal
			u.Former = !slices.Contains(r.home.group.Members(), u.From) || isReader(r.home.group, u.From)
		}
		err = r.show(ctx, u)
		if err == nil && (u.CaughtUp || r.unsaved >= saveEvery) {
			r.rememberTitle()
			err = r.savePosition()
		}
		r.cannotShow = err != nil
		mayHaveMoved = mayHaveMoved || isHome && forward.IsLine(u, r.group.Owner(), forward.MovedLine)
		if err == nil && u.CaughtUp && mayHaveMoved {
			mayHaveMoved, err = false, r.openUnlessMoved(ctx)
		}
		if err != nil || u.CaughtUp && !follows {
			return err
		}
	}
	return r.readOn(ctx, follows)
}

// start finds the position, and prints the last messages before it if they are asked for. Any other start than the
// remembered position leaves that alone, because it passes over unread messages.
func (r *reader) start(ctx context.Context, o *ReadOptions) (err error) {
	switch {
	case o.Last >= 0:
		return r.showLast(ctx, o.Last)
	case o.After != nil:
		r.after = o.After
		r.position, err = o.After.cursorIn(ctx, r.chat)
		if errors.Is(err, history.ErrNotFound) {
			return fmt.Errorf("--after: %s has never had a message with this id; "+
				"check the group, and copy the id from sotto read --json", r.name())
		}
		return err
	}
	r.keeps = true
	path := r.shelf.path(r.record.Group, positionSuffix)
	text, err := input.ReadRaw(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && r.position.UnmarshalText(text) != nil:
		return fmt.Errorf("the position in %s is damaged or was written by a newer version; delete the file to read from the start", path)
	}
	return err
}

func (r *reader) savePosition() error {
	if !r.keeps || r.unsaved == 0 {
		return nil
	}
	if f := r.Console.StdoutFile; f != nil {
		if err := disk.Sync(f); err != nil {
			return err
		}
	}
	text, _ := r.position.MarshalText() // it cannot fail
	r.unsaved = 0
	return r.shelf.write(r.record, positionSuffix, text)
}

// showLast prints the last n messages.
func (r *reader) showLast(ctx context.Context, n int) error {
	page, err := r.chat.Latest(ctx, n)
	if err != nil {
		return err
	}
	excess := len(page.Messages()) - n
	if excess > 0 {
		page.Updates[0].Messages = page.Updates[0].Messages[excess:]
	} else if excess < 0 && page.Expired {
		r.noteExpiry(ctx)
	}
	for _, u := range page.Updates {
		err = r.show(ctx, u)
		if err != nil {
			return err
		}
	}
	r.position = page.Cursor()
	return nil
}

// noteExpiry tells the user once that the chat does not go back to the group's start.
func (r *reader) noteExpiry(ctx context.Context) {
	if r.notedExpiry {
		return
	}
	r.notedExpiry = true
	lifetime := "a limited time"
	said, err := r.client.Capabilities(ctx)
	if err == nil {
		lifetime = input.FormatDuration(time.Duration(said.Limits.LogSeconds) * time.Second)
	}
	r.Console.Warnf("any earlier messages in %s have expired or were lost; the relay keeps them for %s", r.name(), lifetime)
}

// show prints the update that follows the position, and moves that past it. A reader that resumes at any but the update's
// last line gets all of it again.
func (r *reader) show(ctx context.Context, u chat.Update) (err error) {
	defer r.account.Watchdog.Reset()
	if u.Gap {
		err = r.print(line{Type: "gap", Resume: r.position},
			"gap: messages may be missing here, because they have expired, the relay has lost them, or the group has moved")
	}
	base := line{
		ID: u.ID, From: u.From.String(), Contact: r.Book.ByKey(u.From).Name, Former: u.Former,
		Own: u.From == r.account.Key, Time: console.JSONTime(u.Time), Resume: u.Cursor,
	}
	if l := base; err == nil && u.Deleted != "" {
		l.Type, l.ID = "deleted", u.Deleted
		err = r.printLine(u, l, " has deleted an earlier message")
	}
	for i, m := range u.Messages {
		l := base
		l.Name = m.Name
		if i < len(u.Messages)-1 {
			l.Resume = r.position
		}
		if err == nil {
			err = r.showMessage(ctx, u, l, m)
		}
	}
	if err == nil {
		r.position = u.Cursor
		r.unsaved++
	}
	return err
}

func (r *reader) showMessage(ctx context.Context, u chat.Update, l line, m chat.Message) (err error) {
	l.Type, l.Text = "text", m.Text
	var shown string
	if m.File != nil {
		l.Type = "file"
		l.File = m.File
		l.File.Erase = "" // it is not part of the output
		shown, err = r.takeFile(ctx, &l)
		if err != nil {
			return err
		}
	}
	if l.Text != "" {
		shown += ": " + console.Indented(emptyLines.ReplaceAllString(l.Text, "\n\n"))
	}
	return r.printLine(u, l, shown)
}

func (r *reader) printLine(u chat.Update, l line, text string) error {
	if r.JSON {
		return r.print(l, "")
	}
	from := console.Printable(who(r.Book, u.From, l.Name))
	if l.Former && isReader(r.home.group, u.From) {
		from += " [not a writer]"
	} else if l.Former {
		from += " [former member]"
	}
	r.isPrinting.Store(true)
	defer r.isPrinting.Store(false)
	_, err := fmt.Fprintf(r.Console.Stdout, "%s %s%s\n", u.Time.Local().Format(minuteLayout), from, text)
	return err
}

// takeFile saves a file if there is a folder, and describes it. A fault of the file itself is only noted in l. After
// any other, the position stays before it.
func (r *reader) takeFile(ctx context.Context, l *line) (description string, _ error) {
	ref, err := files.ParseRef(l.File.Ref)
	isFinal := err != nil
	if err == nil && r.folder.Dir != "" {
		var f *files.File
		if f, err = files.Open(ctx, r.client, ref); err == nil {
			defer f.Close()
			l.Path, err = r.folder.Save(ctx, disk.LocalName(l.File.Name), f.Size, f)
		}
		isFinal = isFaultOfFile(err)
	}
	result := "; --dir saves it"
	if r.keeps { // the next read starts after it
		result = "; --last with --dir saves it"
	}
	if r.keeps && hasMoved(r.group.Err()) { // --last looks only at the group's present relay
		result = "; --after '' with --dir saves it"
	}
	switch {
	case isFinal:
		if l.Error = withoutPackage(err); r.folder.Dir != "" {
			r.missed++
		}
		result = ", not saved: " + l.Error
	case errors.As(err, new(*fs.PathError)):
		return "", fmt.Errorf("cannot save a file: %w; correct that, or choose another --dir", err)
	case err != nil:
		return "", err
	case l.Path != "":
		result = ", saved as " + l.Path
	}
	name := console.Quote(l.File.Name)
	return console.Printable(fmt.Sprintf(" has posted the file %s of %d bytes%s", name, l.File.Size, result)), nil
}

// isFaultOfFile reports whether saving a file would fail again on every run. Any member can post such a file.
func isFaultOfFile(err error) bool {
	if refusal, ok := errors.AsType[*client.RefusedError](err); ok {
		return refusal.Code != frame.CodeInternal && refusal.Code != frame.CodeOverloaded
	}
	faults := []error{
		files.ErrNotFound, files.ErrDamaged, files.ErrOtherRelay, files.ErrUnsupported, client.ErrFileLimit,
		syscall.EINVAL, syscall.EILSEQ, syscall.ENAMETOOLONG, // the file system does not allow its name
	}
	return slices.ContainsFunc(faults, func(fault error) bool { return errors.Is(err, fault) })
}
