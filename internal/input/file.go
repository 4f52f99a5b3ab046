package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"runtime"
	"strings"
	"unicode/utf8"
)

// ErrTooLarge is returned for a file that exceeds the caller's limit.
var ErrTooLarge = errors.New("file is too large")

// ReadFile reads a text file of at most limit bytes and normalizes it with [Decode]. Errors name
// the file.
func ReadFile(path string, limit int64) (string, error) {
	text, _, err := ReadFileAndInfo(path, limit)
	if err != nil {
		return "", err
	}
	return text, CheckFile(path, text)
}

// ReadFileAndInfo is like [ReadFile], but also returns the FileInfo of the file that it has read, even if path names
// another file by then. It does not refuse invalid UTF-8. The caller should use [CheckFile], unless it checks each
// line itself or the file may contain stored paths.
func ReadFileAndInfo(path string, limit int64) (string, fs.FileInfo, error) {
	f, err := Open(path)
	if err != nil {
		return "", nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", nil, err
	}
	text, err := read(f, limit)
	return text, info, err
}

// ReadSecret is like [ReadFile], but refuses a file that other users can access. If warn is not nil, it accepts a file
// that its group can read or write, or that anybody can read on a read-only mount, and calls warn with the mode. The
// group's access is also accepted without warn if [HasFSGroup] explains it. Permissions are not checked on Windows.
func ReadSecret(path string, limit int64, warn func(fs.FileMode)) (string, error) {
	f, err := Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	switch mode := info.Mode().Perm(); {
	case info.IsDir():
		return "", fmt.Errorf("%s: it is a directory; give the path of a file", path)
	case mode&0o077 == 0 || runtime.GOOS == "windows":
	case warn != nil && (isOnlyForGroup(mode) || mode&0o002 == 0 && IsOnReadOnlyMount(path)):
		warn(mode)
	case isOnlyForGroup(mode) && isUnderFSGroup(path):
	default:
		return "", fmt.Errorf("%s: other users have access to it (mode %04o); %s, "+
			"and treat the key as exposed if they may have read it%s", path, mode, HowToRestrict(path), fsGroupAdvice(path, mode))
	}
	text, err := read(f, limit)
	if err != nil {
		return "", err
	}
	return text, CheckFile(path, text)
}

// isOnlyForGroup reports whether a mode gives no access beyond the owner, except to the group for reading and writing.
func isOnlyForGroup(mode fs.FileMode) bool { return mode&0o017 == 0 }

// AccessWarning returns the warning for a file that [ReadSecret] has accepted with one. what is like "the identity file".
func AccessWarning(what, path string) string {
	if IsOnReadOnlyMount(path) {
		return "other users can read " + what + "; " + HowToRestrict(path)
	}
	return what + " is accessible to its group; unless it is a mounted secret, restrict it with chmod 600"
}

// HowToRestrict returns the advice for a file with secrets that other users can access.
func HowToRestrict(path string) string {
	if IsOnReadOnlyMount(path) {
		return "it is mounted read-only, so give it mode 0400 and this user as its owner at the mount's source"
	}
	return "restrict it with chmod 600"
}

// ReadPEM reads a file of PEM blocks, which may be indented, in the form that encoding/pem expects.
func ReadPEM(path string) ([]byte, error) {
	text, err := ReadFile(path, 16<<20)
	if errors.Is(err, ErrEncoding) {
		return nil, fmt.Errorf("%w, or with openssl to PEM if it is DER or PKCS #12", err)
	}
	return PEM(text), err
}

// PEM is like [ReadPEM], for the text of a file.
func PEM(text string) (pem []byte) {
	for line := range Lines(text) {
		// Concatenating files that lack a final newline joins their boundary lines.
		if end, begin, ok := strings.Cut(line.Text, "-----BEGIN "); ok && end != "" {
			line.Text = Trim(end) + "\n-----BEGIN " + begin
		}
		pem = append(pem, line.Text+"\n"...)
	}
	return pem
}

func read(f *os.File, limit int64) (string, error) {
	if isLarger(f, limit) {
		return "", tooLarge(f, limit)
	}
	// Pipes and devices have no size. Of one that is not text, the beginning is enough to refuse it.
	limited := &io.LimitedReader{R: f, N: limit + 1}
	r := NewReader(limited)
	data, err := io.ReadAll(io.LimitReader(r, sampleBytes))
	if err == nil && bytes.IndexByte(data, 0) < 0 {
		data, err = io.ReadAll(io.MultiReader(bytes.NewReader(data), r))
	}
	if err != nil {
		return "", err
	}
	if limited.N == 0 {
		return "", tooLarge(f, limit)
	}
	text, err := endLines(data, 0)
	if err != nil {
		return "", fmt.Errorf("%s: %w", f.Name(), err)
	}
	return text, nil
}

// isLarger reports whether f is a regular file of more than limit bytes.
func isLarger(f *os.File, limit int64) bool {
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular() && info.Size() > limit
}

func tooLarge(f *os.File, limit int64) error {
	return fmt.Errorf("%s: %w (more than %d bytes); check the path", f.Name(), ErrTooLarge, limit)
}

const sampleBytes = 64 << 10

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Decode returns the text of a file as [NewReader] converts it, with "\n" at the end of every line. It refuses NUL bytes,
// and invalid UTF-8 outside of comments.
func Decode(data []byte) (string, error) {
	data, err := io.ReadAll(NewReader(bytes.NewReader(data)))
	if err != nil {
		return "", err
	}
	text, err := endLines(data, 0)
	if err != nil {
		return "", err
	}
	return text, checkLines(text)
}

// endLines ends every line of data with "\n", and refuses NUL bytes. data is a converted part of a file. linesBefore
// is the number of lines that precede it, for the line number in an error.
func endLines(data []byte, linesBefore int) (string, error) {
	text := lineEnds.Replace(string(data))
	if before, _, found := strings.Cut(text, "\x00"); found {
		return "", EncodingError(linesBefore + strings.Count(before, "\n") + 1)
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return text, nil
}

// CheckFile returns an error if the text of the file at path has invalid UTF-8 outside of comments.
func CheckFile(path, text string) error {
	if err := checkLines(text); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// checkLines refuses invalid UTF-8, except in comments. A badly encoded name in a comment must not make the reload of
// a list fail, since revoked keys would then stay valid.
func checkLines(text string) error {
	for line := range Lines(text) {
		if !utf8.ValidString(line.Text) {
			return EncodingError(line.Number)
		}
	}
	return nil
}

// A Line is a line of a text file that is neither blank nor a comment.
type Line struct {
	Number int    // starting at 1
	Text   string // without surrounding space or a trailing comment
	Raw    string // as written, without the line end
}

// Lines iterates over the lines of a text that [ReadFile] or [Decode] returned.
func Lines(text string) iter.Seq[Line] {
	return func(yield func(Line) bool) {
		number := 0
		for raw := range strings.SplitSeq(text, "\n") {
			number++
			if text := StripComment(raw); text != "" && !yield(Line{number, text, raw}) {
				return
			}
		}
	}
}
