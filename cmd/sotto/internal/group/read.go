package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
	"github.com/sotto-relay/sotto/crypto"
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
	folder   mail.Folder
	position history.Cursor
	after    *Position // what the user has called the position, until that moves
	keeps    bool      // the position is remembered
	unsaved  int       // entries since it was last written
	missed   int       // files that could not be saved

	notedExpiry bool
}

// A line is the JSON form of a message, a file, a deletion or a gap.
type line struct {
	Type    string     `json:"type"`
	ID      string     `json:"id,omitempty"`
	From    string     `json:"from,omitempty"`
	Contact string     `json:"contact,omitempty"`
	Name    string     `json:"name,omitempty"`
	Former  bool       `json:"former,omitempty"`
	Time    time.Time  `json:"time,omitzero"`
	Text    string     `json:"text,omitempty"`
	File    *chat.File `json:"file,omitempty"`
	Path    string     `json:"path,omitempty"`
	Error   string     `json:"error,omitempty"`
	Resume  string     `json:"resume"` // for --after, to go on after this line
}

// Read prints a group's messages.
func Read(ctx context.Context, o *ReadOptions) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.isAboutChat, s.isEndless, s.mayLackState = true, o.Follow, o.Last >= 0 || o.After != nil
	r := &reader{session: s, folder: o.Files}
	hasStarted := false // if the group moves, the function below runs again, and goes on from the position
	err = s.run(ctx, func(ctx context.Context, s *session) error {
		log, err := s.open(ctx)
		if err == nil && !hasStarted {
			hasStarted = true
			err = r.start(ctx, log, o)
		}
		if err != nil || o.Last >= 0 && !o.Follow {
			return err
		}
		return r.readOn(ctx, log, o.Follow)
	})
	if err = cmp.Or(err, r.savePosition()); err == nil && r.missed > 0 && !o.Follow {
		return fmt.Errorf("%w: files that were not saved: %d; --last reads them again", console.ErrIncomplete, r.missed)
	}
	return err
}

// readOn prints the entries after the position.
func (r *reader) readOn(ctx context.Context, log *history.Log, follows bool) error {
	isFirst, mayHaveMoved := true, false
	for e, err := range log.Read(ctx, r.position) {
		if err == nil && isFirst && (e.Gap || resumeAt(r.position) == "") {
			err = r.readFormer(ctx)
		}
		isFirst, r.after = false, nil
		if err == nil && e.Expired && !e.Gap {
			r.noteExpiry(ctx)
		}
		if err == nil {
			err = r.show(ctx, e, 0)
		}
		if err != nil {
			return err
		}
		r.position, r.unsaved = e.Cursor(), r.unsaved+1
		mayHaveMoved = mayHaveMoved || e.From == r.group.Owner() && slices.ContainsFunc(e.Items, announcesMove)
		if e.CaughtUp || r.unsaved >= saveEvery {
			err = r.savePosition()
		}
		if err == nil && e.CaughtUp && mayHaveMoved {
			mayHaveMoved, err = false, r.checkForward(ctx)
		}
		if err != nil || e.CaughtUp && !follows {
			return err
		}
	}
	return nil
}

// readFormer prints the unread entries at the relay that the group has left, if there is one. It prints nothing if the position
// belongs to another relay.
func (r *reader) readFormer(ctx context.Context) error {
	former := cmp.Or(r.left, r.record.Former)
	if former == nil {
		return nil
	}
	var printErr error
	err := r.visit(ctx, *former, func(ctx context.Context, v *session) error {
		there := &reader{session: v, folder: r.folder, position: r.position}
		defer func() { r.missed += there.missed }()
		log, err := history.Open(ctx, v.group, chat.LogName, nil)
		if err == nil && r.after != nil {
			there.position, err = r.after.cursorIn(ctx, log)
		}
		if err != nil {
			return err
		}
		needsAnchor := resumeAt(there.position) != ""
		for e, err := range log.Read(ctx, there.position) {
			if err != nil || needsAnchor && e.Gap {
				return err
			}
			e.Former = e.Former || !r.isMember(e.From) // the former relay learns of no later removal
			printErr = there.show(ctx, e, 0)
			if printErr != nil {
				return printErr
			}
			needsAnchor, there.position, r.position = false, e.Cursor(), e.Cursor()
			r.unsaved++
			if e.CaughtUp {
				break
			}
		}
		return nil
	})
	if err != nil && printErr == nil && ctx.Err() == nil {
		r.Console.Warnf("any unread messages at the group's former relay are skipped: %v", err)
		return nil
	}
	return err
}

func (r *reader) isMember(key crypto.PublicKey) bool {
	return key == r.group.Owner() || slices.Contains(r.group.Members(), key)
}

// start finds the position, and prints the last messages before it if they are asked for. Any other start than the
// remembered position leaves that alone, because it passes over unread messages.
func (r *reader) start(ctx context.Context, log *history.Log, o *ReadOptions) (err error) {
	switch {
	case o.Last >= 0:
		return r.showLast(ctx, log, o.Last)
	case o.After != nil:
		r.after = o.After
		r.position, err = o.After.cursorIn(ctx, log)
		if errors.Is(err, history.ErrNotFound) {
			return fmt.Errorf("--after: %s has never had a message with this id; "+
				"check the group, and copy the id from sotto read --json", r.name())
		}
		return err
	}
	r.keeps = true
	path := r.shelf.path(r.record.Group, positionSuffix)
	text, err := os.ReadFile(path)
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

// showLast prints the last n messages. An entry may hold none, or several.
func (r *reader) showLast(ctx context.Context, log *history.Log, n int) error {
	latest, err := log.Latest(ctx, n)
	var entries []*history.Entry // the newest first
	for page := latest; err == nil; page, err = page.Earlier(ctx, max(n, 50)) {
		for _, e := range slices.Backward(page.Entries) {
			if n > 0 {
				entries, n = append(entries, e), n-len(spoken(e))
			}
		}
		if page.Expired && n > 0 {
			r.noteExpiry(ctx)
		}
		if r.account.Watchdog.Reset(); n <= 0 || !page.More {
			break
		}
	}
	for _, e := range slices.Backward(entries) {
		if err == nil {
			err, n = r.show(ctx, e, max(-n, 0)), 0
			r.position = e.Cursor()
		}
	}
	if err == nil {
		r.position = latest.Cursor()
	}
	return err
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

// spoken returns the messages of an entry that are not introductions.
func spoken(e *history.Entry) []chat.Message {
	return slices.DeleteFunc(chat.MessagesOf(e), chat.Message.IsIntroduction)
}

// show prints the entry that follows the position, except for its first skip messages. A reader that resumes at any but the
// entry's last line gets all of the entry again.
func (r *reader) show(ctx context.Context, e *history.Entry, skip int) (err error) {
	defer r.account.Watchdog.Reset()
	if e.Gap {
		err = r.print(line{Type: "gap", Resume: resumeAt(r.position)},
			"gap: messages may be missing here, because they have expired, the relay has lost them, or the group has moved")
	}
	base := line{From: e.From.String(), Contact: r.Book.ByKey(e.From).Name, Former: e.Former, Time: console.JSONTime(e.Time)}
	if l := base; err == nil && e.Deleted != "" {
		l.Type, l.ID, l.Resume = "deleted", e.Deleted, resumeAt(e.Cursor())
		err = r.printLine(e, l, " has deleted an earlier message")
	}
	messages := spoken(e)[skip:]
	for i, m := range messages {
		l := base
		l.ID, l.Name, l.Resume = e.ID, m.Name, e.ID
		if i < len(messages)-1 {
			l.Resume = resumeAt(r.position)
		}
		if err == nil {
			err = r.showMessage(ctx, e, l, m)
		}
	}
	return err
}

func (r *reader) showMessage(ctx context.Context, e *history.Entry, l line, m chat.Message) (err error) {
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
	return r.printLine(e, l, shown)
}

func (r *reader) printLine(e *history.Entry, l line, text string) error {
	if r.JSON {
		return r.print(l, "")
	}
	from := console.Printable(who(r.Book, e.From, l.Name))
	if l.Former {
		from += " [former member]"
	}
	r.isPrinting.Store(true)
	defer r.isPrinting.Store(false)
	_, err := fmt.Fprintf(r.Console.Stdout, "%s %s%s\n", e.Time.Local().Format(minuteLayout), from, text)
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
	return console.Printable(fmt.Sprintf(" has posted the file %q of %d bytes%s", l.File.Name, l.File.Size, result)), nil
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
