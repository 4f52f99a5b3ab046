package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// A Client calls the methods of an [Admin] through its socket. It connects for each call, so it need not
// be closed, and may be used concurrently. If the relay is too old for a method, the error matches [errors.ErrUnsupported].
type Client struct {
	Socket string // the path
}

// Sessions calls [Admin.Sessions].
func (c Client) Sessions(ctx context.Context, q SessionQuery) (SessionList, error) {
	return call[SessionList](ctx, c, "sessions", q)
}

// Kick calls [Admin.Kick].
func (c Client) Kick(ctx context.Context, t Target) (Kicked, error) {
	return call[Kicked](ctx, c, "kick", t)
}

// Ban calls [Admin.Ban].
func (c Client) Ban(ctx context.Context, t Target, d time.Duration) (Banned, error) {
	return call[Banned](ctx, c, "ban", banRequest{t, d})
}

// Unban calls [Admin.Unban].
func (c Client) Unban(ctx context.Context, t Target) (lifted bool, err error) {
	return call[bool](ctx, c, "unban", t)
}

// Bans calls [Admin.Bans].
func (c Client) Bans(ctx context.Context) ([]relay.Ban, error) {
	return call[[]relay.Ban](ctx, c, "bans", struct{}{})
}

// DiscardUnreadableBans calls [Admin.DiscardUnreadableBans].
func (c Client) DiscardUnreadableBans(ctx context.Context) (discarded int, err error) {
	return call[int](ctx, c, "discard-bans", struct{}{})
}

// FreeAlias calls [Admin.FreeAlias].
func (c Client) FreeAlias(ctx context.Context, alias string) (wasBound bool, err error) {
	return call[bool](ctx, c, "free-alias", alias)
}

// Guests calls [Admin.Guests].
func (c Client) Guests(ctx context.Context) ([]Guest, error) {
	return call[[]Guest](ctx, c, "guests", struct{}{})
}

// RemoveGuest calls [Admin.RemoveGuest].
func (c Client) RemoveGuest(ctx context.Context, key crypto.PublicKey) error {
	_, err := call[struct{}](ctx, c, "remove-guest", key)
	return err
}

// PromoteGuest calls [Admin.PromoteGuest].
func (c Client) PromoteGuest(ctx context.Context, key crypto.PublicKey) error {
	_, err := call[struct{}](ctx, c, "promote-guest", key)
	return err
}

// MoveGuests calls [Admin.MoveGuests].
func (c Client) MoveGuests(ctx context.Context, inviter crypto.PublicKey, token string) (moved int, err error) {
	return c.RestoreGuests(ctx, GuestMove{Inviter: inviter, Token: token})
}

// RestoreGuests calls [Admin.RestoreGuests].
func (c Client) RestoreGuests(ctx context.Context, m GuestMove) (moved int, err error) {
	return call[int](ctx, c, "move-guests", m)
}

// Inboxes calls [Admin.Inboxes].
func (c Client) Inboxes(ctx context.Context, n int) (InboxList, error) {
	return call[InboxList](ctx, c, "inboxes", n)
}

// Messages calls [Admin.Messages].
func (c Client) Messages(ctx context.Context, to relay.Address) ([]inbox.Message, error) {
	return call[[]inbox.Message](ctx, c, "messages", to)
}

// Purge calls [Admin.Purge].
func (c Client) Purge(ctx context.Context, to relay.Address) (deleted int, err error) {
	return call[int](ctx, c, "purge", to)
}

// Files calls [Admin.Files].
func (c Client) Files(ctx context.Context, n int) (FileList, error) {
	return call[FileList](ctx, c, "files", n)
}

// EraseFiles calls [Admin.EraseFiles].
func (c Client) EraseFiles(ctx context.Context, what string) (ErasedFiles, error) {
	return call[ErasedFiles](ctx, c, "erase-files", what)
}

// Uploads calls [Admin.Uploads].
func (c Client) Uploads(ctx context.Context, filter UploadFilter, n int) (UploadList, error) {
	return call[UploadList](ctx, c, "uploads", uploadsRequest{filter, n})
}

// EraseUploads calls [Admin.EraseUploads].
func (c Client) EraseUploads(ctx context.Context, filter UploadFilter) (ErasedFiles, error) {
	return call[ErasedFiles](ctx, c, "erase-uploads", filter)
}

// Records calls [Admin.Records].
func (c Client) Records(ctx context.Context, n int) (RecordList, error) {
	return call[RecordList](ctx, c, "records", n)
}

// EraseRecords calls [Admin.EraseRecords].
func (c Client) EraseRecords(ctx context.Context, filter RecordFilter) (keys int, err error) {
	return call[int](ctx, c, "erase-records", filter)
}

// Logs calls [Admin.Logs].
func (c Client) Logs(ctx context.Context, n int) (LogList, error) {
	return call[LogList](ctx, c, "logs", n)
}

// LogTotals calls [Admin.LogTotals].
func (c Client) LogTotals(ctx context.Context, q LogTotalQuery) (LogTotalList, error) {
	return call[LogTotalList](ctx, c, "log-totals", q)
}

// EraseLog calls [Admin.EraseLog].
func (c Client) EraseLog(ctx context.Context, id string) (deleted int, err error) {
	return call[int](ctx, c, "erase-log", id)
}

// Sample calls [Admin.Sample].
func (c Client) Sample(ctx context.Context) (Sample, error) {
	return call[Sample](ctx, c, "sample", struct{}{})
}

// Backup calls [Admin.Backup]. dir is relative to the caller's working directory, but the relay's process
// writes it.
func (c Client) Backup(ctx context.Context, dir string) error {
	dir, err := filepath.Abs(dir)
	if err == nil {
		_, err = call[struct{}](ctx, c, "backup", []byte(dir))
	}
	return err
}

// BacksUpFiles calls [Admin.BacksUpFiles].
func (c Client) BacksUpFiles(ctx context.Context) (bool, error) {
	return call[bool](ctx, c, "backs-up-files", struct{}{})
}

// CountDamagedFiles calls [Admin.CountDamagedFiles].
func (c Client) CountDamagedFiles(ctx context.Context) (int, error) {
	return call[int](ctx, c, "count-damaged-files", struct{}{})
}

func call[Out any](ctx context.Context, c Client, name string, in any) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://admin"+pathPrefix+name, bytes.NewReader(body))
	if err != nil {
		return out, err
	}
	conn, err := c.dial(ctx)
	if err != nil {
		return out, err
	}
	defer conn.Close()
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	response, err := transport.RoundTrip(request)
	if err == nil {
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return out, c.refusal(response)
		}
		err = json.NewDecoder(response.Body).Decode(&out)
	}
	if err != nil {
		return out, fmt.Errorf("no answer from the relay at %s, which may or may not have acted: %w", c.Socket, err)
	}
	return out, nil
}

func (c Client) refusal(response *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 4096))
	text := strings.TrimSpace(string(body))
	if response.StatusCode == http.StatusUnprocessableEntity {
		return errors.New(text)
	}
	cause := errors.New(text)
	if response.StatusCode == http.StatusNotFound {
		cause = errors.ErrUnsupported
	}
	return fmt.Errorf("%s does not understand the request (%w); "+
		"check that it is a relay's admin socket, and that both programs have the same version", c.Socket, cause)
}

func (c Client) dial(ctx context.Context) (net.Conn, error) {
	name, err := socketName(c.Socket)
	if err != nil {
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", name)
	if err == nil {
		return conn, nil
	}
	remedy := "check that it is the path given to serve --admin"
	switch info, statErr := os.Stat(name); {
	case errors.Is(err, fs.ErrNotExist):
		remedy = "check that the relay is running, and was started with --admin and this path"
	case errors.Is(err, fs.ErrPermission):
		remedy = "run this as the user that runs the relay"
	case statErr == nil && info.Mode().Type() != fs.ModeSocket:
		remedy = "it is not a socket; give the path that serve has as --admin"
	case errors.Is(err, syscall.ECONNREFUSED):
		remedy = "the relay that created it is no longer running; start it again"
	}
	return nil, fmt.Errorf("cannot connect to the admin socket %s: %w; %s", c.Socket, systemError(err), remedy)
}
