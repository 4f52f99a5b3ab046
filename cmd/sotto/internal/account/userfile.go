package account

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

const (
	userFileVersion = "1"
	maxUserFile     = 16 << 20 // bytes

	// separators may stand between a name and its value.
	separators = "=:,;\t"
)

// A userFile is the content of a file of NAME = VALUE lines in the configuration directory, which
// both sotto and its user edit.
type userFile struct {
	path       string       // empty if there is no configuration directory
	entries    []input.Line // entries holds the lines as they were read, without comments and the version.
	lines      []string     // all of them, each with its line end; set changes these
	hasVersion bool
	isSecret   bool        // set by an edit, so that only the user can read the result
	source     fs.FileInfo // nil if the file is missing
}

// readUserFile reads a file of the configuration directory. One that the user cannot have is empty.
func readUserFile(con *console.Console, name string) (*userFile, error) {
	path, err := con.ConfigFile(name)
	if err != nil {
		return &userFile{}, nil
	}
	if _, err := os.Stat(path); err != nil { // also with HOME=/dev/null, or the HOME of another user
		return &userFile{path: path}, nil
	}
	text, source, err := input.ReadFileAndInfo(path, maxUserFile)
	if err != nil {
		return nil, WithRemedy(err)
	}
	f, err := parseUserFile(path, text)
	if err != nil {
		return nil, err
	}
	f.source = source
	return f, nil
}

func parseUserFile(path, text string) (*userFile, error) {
	f := &userFile{path: path, lines: slices.Collect(strings.Lines(text))}
	for line := range input.Lines(text) {
		_, value := cutSetting(line.Raw)
		if _, rest, ok := input.CutQuoted(value); ok && input.StripComment(rest) == "" {
			line.Text = input.Trim(strings.TrimSuffix(input.Trim(line.Raw), rest)) // quotes protect a #
		}
		switch name, value := cutSetting(line.Text); {
		case strings.HasPrefix(line.Text, ";"), strings.HasPrefix(line.Text, "//"):
		case name != "version":
			f.entries = append(f.entries, line)
		case input.Unquote(strings.TrimRight(value, separators)) != userFileVersion:
			return nil, fmt.Errorf("%s: this release reads only version %s of the file; upgrade sotto if a newer one wrote it, or correct the line", f.at(line), userFileVersion)
		default:
			f.hasVersion = true
		}
	}
	return f, nil
}

// cutSetting splits a line after its first word, which it normalizes.
func cutSetting(line string) (name, value string) {
	line = strings.TrimPrefix(input.Trim(line), "export ")
	end := strings.IndexFunc(line+" ", isSeparator)
	return strings.TrimPrefix(strings.TrimLeft(input.Word(line[:end]), "-"), "sotto-"), strings.TrimLeftFunc(line[end:], isSeparator)
}

func isSeparator(r rune) bool { return input.IsSpace(r) || strings.ContainsRune(separators, r) }

// at returns the position of a line, for messages.
func (f *userFile) at(line input.Line) string { return fmt.Sprintf("%s:%d", f.path, line.Number) }

// set replaces the text of a line and keeps its comment. It appends if the line is zero.
func (f *userFile) set(line input.Line, name, value string) {
	if text := name + " = " + value; line.Number == 0 {
		f.lines = append(f.lines, text+"\n")
	} else {
		f.lines[line.Number-1] = strings.Replace(line.Raw, line.Text, text, 1) + "\n"
	}
}

func (f *userFile) remove(line input.Line) { f.lines[line.Number-1] = "" }

// editUserFile lets edit change a file of the configuration directory, and replaces it atomically.
// Other processes wait meanwhile. Even if edit changes nothing, it fails if it could not write.
func editUserFile(ctx context.Context, con *console.Console, name string, edit func(*userFile) error) error {
	cannotWrite := func(err error) error {
		return fmt.Errorf("cannot write your %s: %w; also check HOME or XDG_CONFIG_HOME", name, WithRemedy(err))
	}
	target, err := writableTarget(con, name)
	if err != nil {
		return cannotWrite(err)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lock := filelock.New(target + ".lock")
	if _, err := lock.TryLockContext(ctx, 2*time.Millisecond); err != nil {
		return fmt.Errorf("cannot lock %s: %w", target, WithRemedy(err))
	}
	defer lock.Unlock()
	mode, err := writableMode(target) // Check this under the lock, because Windows does not open a file that is being replaced.
	if err != nil {
		return cannotWrite(err)
	}
	f, err := readUserFile(con, name)
	if err != nil {
		return err
	}
	before := strings.Join(f.lines, "")
	if err := edit(f); err != nil {
		return err
	}
	after := strings.Join(f.lines, "")
	if f.isSecret {
		mode = 0o600
		_ = os.Chmod(target, mode) // also if nothing has changed
	}
	if after == before {
		return nil
	}
	if !f.hasVersion {
		after = "version = " + userFileVersion + "\n" + after
	}
	if err := files.Rewrite(target, []byte(after), f.source); err != nil {
		return fmt.Errorf("cannot write %s: %w", target, WithRemedy(err))
	}
	_ = os.Chmod(target, mode) // some file systems have no modes
	return nil
}

// writableTarget follows the links from a file of the configuration directory, and checks that files
// can be created beside the result.
func writableTarget(con *console.Console, name string) (string, error) {
	path, err := con.ConfigFile(name)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // such as a loop of links
		return "", err
	}
	for link, err := os.Readlink(path); err == nil; link, err = os.Readlink(path) {
		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil && !filepath.IsAbs(link) {
			link = filepath.Join(dir, link)
		}
		path = link
	}
	if !canWriteIn(filepath.Dir(path)) {
		return "", fmt.Errorf("no file can be created in %s", filepath.Dir(path))
	}
	return path, nil
}

// writableMode checks that a file is writable or missing, and returns the mode that its replacement is to have.
func writableMode(path string) (fs.FileMode, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0o600, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Mode().Perm(), nil
}
