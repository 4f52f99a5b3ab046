package manage

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

var (
	fileID    = regexp.MustCompile(`^[0-9a-f]{32}$`)
	keyRealm  = regexp.MustCompile(`(?i)^(brep|mailbox):`)
	keyDigits = regexp.MustCompile(`^(brep:|mailbox:)?[0-9a-f]*$`)

	errSinceNeedsKey = UsageError{errors.New("--since applies only to the files of a KEY")}
)

// ListFiles lists the total of the stored files and what each source or uploader has stored, or else single files.
func (a *Admin) ListFiles(ctx context.Context) error {
	if a.Arg != nil || a.Since != nil {
		return a.listUploads(ctx)
	}
	list, err := a.Relay.Files(ctx, a.Max)
	if err != nil {
		return err
	}
	defer a.noteOmitted(len(list.Sources)+len(list.Uploaders), list.Total+list.TotalUploaders)
	type row struct {
		ID      string       `json:"id"`
		Files   int          `json:"files"`
		Bytes   int64        `json:"bytes"`
		Room    int64        `json:"room,omitempty"`
		Address netip.Prefix `json:"address,omitzero"`
		Contact string       `json:"contact,omitempty"`
	}
	rows := []row{{ID: "all", Files: list.Files, Bytes: list.Bytes, Room: list.Room}}
	for _, s := range list.Sources {
		rows = append(rows, row{ID: s.ID, Files: s.Files, Bytes: s.Bytes, Address: s.Address})
	}
	for _, u := range list.Uploaders {
		rows = append(rows, row{ID: u.Key.String(), Files: u.Files, Bytes: u.Bytes, Contact: a.nameOf(relay.KeyAddress(u.Key))})
	}
	if list.UnknownFiles > 0 {
		rows = append(rows, row{ID: "unknown", Files: list.UnknownFiles, Bytes: list.UnknownBytes})
	}
	return table(a.Report, "ID\tFILES\tBYTES\tROOM\tCONNECTED FROM", rows, func(r row) (any, string) {
		room := "-"
		if r.ID == "all" {
			room = fmt.Sprint(r.Room)
		}
		address := cell(string(r.Address.AppendTo(nil)))
		return r, fmt.Sprintf("%s\t%d\t%d\t%s\t%s", r.ID, r.Files, r.Bytes, room, address) + nameCell(r.Contact)
	})
}

func (a *Admin) listUploads(ctx context.Context) error {
	key, err := a.uploader()
	if err != nil {
		return UsageError{fmt.Errorf("KEY: %w", err)}
	}
	since, err := a.since()
	if err != nil {
		return err
	}
	list, err := a.Relay.Uploads(ctx, admin.UploadFilter{Uploader: key, Since: since}, a.Max)
	if err != nil {
		return err
	}
	defer a.noteUnknownFiles(list.UnknownFiles)
	defer a.noteOmitted(len(list.Uploads), list.Total)
	type row struct {
		ID       string           `json:"id"`
		Time     time.Time        `json:"time"`
		Bytes    int64            `json:"bytes"`
		Status   string           `json:"status"`
		Uploader crypto.PublicKey `json:"uploader"`
	}
	return table(a.Report, "ID\tTIME\tBYTES\tSTATUS\tUPLOADER", list.Uploads, func(u admin.Upload) (any, string) {
		r := row{ID: u.ID, Time: u.Time.UTC(), Bytes: u.Bytes, Status: "stored", Uploader: u.Uploader}
		switch {
		case u.Unfinished:
			r.Status = "unfinished"
		case u.PublicLink:
			r.Status = "public-link"
		}
		return r, fmt.Sprintf("%s\t%s\t%d\t%s\t%v", r.ID, stamp(r.Time), r.Bytes, r.Status, r.Uploader)
	})
}

// uploader returns the argument KEY, which is zero if there is none.
func (a *Admin) uploader() (crypto.PublicKey, error) {
	if a.Arg == nil {
		return crypto.PublicKey{}, nil
	}
	contact, err := a.Book.Resolve(keyRealm.ReplaceAllString(input.Token(*a.Arg), ""))
	return contact.Key, err
}

// since returns the value of --since, or the zero time. An empty value is an error, since it must not select everything.
func (a *Admin) since() (time.Time, error) {
	if a.Since == nil {
		return time.Time{}, nil
	}
	return pastTime("--since", *a.Since)
}

// pastTime parses the value of a flag as a time, and refuses a time in the future.
func pastTime(flag, value string) (time.Time, error) {
	now := time.Now()
	t, err := input.Time(value, now)
	if err == nil && t.After(now) {
		err = fmt.Errorf("%s is in the future; check the date and the time zone", stamp(t))
	}
	if err != nil {
		return time.Time{}, UsageError{fmt.Errorf("%s: %w", flag, err)}
	}
	return t.UTC(), nil
}

func (a *Admin) noteUnknownFiles(n int) {
	if n > 0 {
		a.Console.Warnf("warning: %d files have no known uploader, and are left out; only their links identify them", n)
	}
}

// EraseFiles erases one file, or the files of a source or an uploader. Timeout applies only to the first.
func (a *Admin) EraseFiles(ctx context.Context) error {
	if a.erasesByAge() {
		return a.eraseByAge(ctx, "files", a.Relay.EraseOldFiles)
	}
	word := input.Word(*a.Arg)
	if strings.HasPrefix(word, "source:") || fileID.MatchString(word) {
		return a.eraseFileOrSource(ctx, word)
	}
	ref, linkErr := fileref.Parse(input.Unquote(*a.Arg)) // here, so that the file's key does not reach the relay
	if linkErr == nil {
		return a.eraseFileOrSource(ctx, hex.EncodeToString(ref.ID[:]))
	}
	key, err := a.uploader()
	if err == nil {
		return a.eraseUploads(ctx, key)
	}
	if _, notName := account.ParseName(*a.Arg); notName != nil && !keyDigits.MatchString(word) {
		err = linkErr
	}
	return UsageError{fmt.Errorf("expected a link, a file's id of 32 digits, a key or source:ADDRESS: %w", err)}
}

func (a *Admin) eraseFileOrSource(ctx context.Context, what string) error {
	if a.Since != nil {
		return errSinceNeedsKey
	}
	isFile := fileID.MatchString(what)
	if isFile {
		limited, cancel := context.WithTimeout(ctx, a.Timeout)
		defer cancel()
		ctx = limited
	}
	erased, err := a.Relay.EraseFiles(ctx, what)
	if err != nil {
		return err
	}
	if isFile && erased.Source != "" {
		a.Console.Warnf("the file was uploaded by %s; give that instead to erase its other files", erased.Source)
	}
	return a.deleted(erased.Files, "files")
}

func (a *Admin) eraseUploads(ctx context.Context, key crypto.PublicKey) error {
	since, err := a.since()
	if err != nil {
		return err
	}
	erased, err := a.Relay.EraseUploads(ctx, admin.UploadFilter{Uploader: key, Since: since})
	if err != nil {
		return err
	}
	defer a.noteUnknownFiles(erased.UnknownFiles)
	return a.deleted(erased.Files, "files")
}
