package adminsocket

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
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// A Client calls the methods of an [admin.Admin] through its socket. It connects for each call, so it need not
// be closed, and may be used concurrently.
type Client struct {
	Socket string // the path
}

// Sessions calls [admin.Admin.Sessions].
func (c Client) Sessions(ctx context.Context, q admin.SessionQuery) (admin.SessionList, error) {
	return call[admin.SessionList](ctx, c, "sessions", q)
}

// Kick calls [admin.Admin.Kick].
func (c Client) Kick(ctx context.Context, t admin.Target) (admin.Kicked, error) {
	return call[admin.Kicked](ctx, c, "kick", t)
}

// Ban calls [admin.Admin.Ban].
func (c Client) Ban(ctx context.Context, t admin.Target, d time.Duration) (admin.Banned, error) {
	return call[admin.Banned](ctx, c, "ban", banRequest{t, d})
}

// Unban calls [admin.Admin.Unban].
func (c Client) Unban(ctx context.Context, t admin.Target) (lifted bool, err error) {
	return call[bool](ctx, c, "unban", t)
}

// Bans calls [admin.Admin.Bans].
func (c Client) Bans(ctx context.Context) ([]relay.Ban, error) {
	return call[[]relay.Ban](ctx, c, "bans", struct{}{})
}

// DiscardUnreadableBans calls [admin.Admin.DiscardUnreadableBans].
func (c Client) DiscardUnreadableBans(ctx context.Context) (discarded int, err error) {
	return call[int](ctx, c, "discard-bans", struct{}{})
}

// FreeAlias calls [admin.Admin.FreeAlias].
func (c Client) FreeAlias(ctx context.Context, alias string) (wasBound bool, err error) {
	return call[bool](ctx, c, "free-alias", alias)
}

// Guests calls [admin.Admin.Guests].
func (c Client) Guests(ctx context.Context) ([]admin.Guest, error) {
	return call[[]admin.Guest](ctx, c, "guests", struct{}{})
}

// RemoveGuest calls [admin.Admin.RemoveGuest].
func (c Client) RemoveGuest(ctx context.Context, key crypto.PublicKey) error {
	_, err := call[struct{}](ctx, c, "remove-guest", key)
	return err
}

// PromoteGuest calls [admin.Admin.PromoteGuest].
func (c Client) PromoteGuest(ctx context.Context, key crypto.PublicKey) error {
	_, err := call[struct{}](ctx, c, "promote-guest", key)
	return err
}

// RestoreGuests calls [admin.Admin.RestoreGuests].
func (c Client) RestoreGuests(ctx context.Context, m admin.GuestMove) (moved int, err error) {
	return call[int](ctx, c, "move-guests", m)
}

// Inboxes calls [admin.Admin.Inboxes].
func (c Client) Inboxes(ctx context.Context, n int) (admin.InboxList, error) {
	return call[admin.InboxList](ctx, c, "inboxes", n)
}

// Messages calls [admin.Admin.Messages].
func (c Client) Messages(ctx context.Context, to relay.Address) ([]inbox.Message, error) {
	return call[[]inbox.Message](ctx, c, "messages", to)
}

// Purge calls [admin.Admin.Purge].
func (c Client) Purge(ctx context.Context, to relay.Address) (deleted int, err error) {
	return call[int](ctx, c, "purge", to)
}

// Files calls [admin.Admin.Files].
func (c Client) Files(ctx context.Context, n int) (admin.FileList, error) {
	return call[admin.FileList](ctx, c, "files", n)
}

// EraseFiles calls [admin.Admin.EraseFiles].
func (c Client) EraseFiles(ctx context.Context, what string) (admin.ErasedFiles, error) {
	return call[admin.ErasedFiles](ctx, c, "erase-files", what)
}

// Uploads calls [admin.Admin.Uploads].
func (c Client) Uploads(ctx context.Context, filter admin.UploadFilter, n int) (admin.UploadList, error) {
	return call[admin.UploadList](ctx, c, "uploads", uploadsRequest{filter, n})
}

// EraseUploads calls [admin.Admin.EraseUploads].
func (c Client) EraseUploads(ctx context.Context, filter admin.UploadFilter) (admin.ErasedFiles, error) {
	return call[admin.ErasedFiles](ctx, c, "erase-uploads", filter)
}

// Records calls [admin.Admin.Records].
func (c Client) Records(ctx context.Context, n int) (admin.RecordList, error) {
	return call[admin.RecordList](ctx, c, "records", n)
}

// EraseRecords calls [admin.Admin.EraseRecords].
func (c Client) EraseRecords(ctx context.Context, filter admin.RecordFilter) (keys int, err error) {
	return call[int](ctx, c, "erase-records", filter)
}

// Logs calls [admin.Admin.Logs].
func (c Client) Logs(ctx context.Context, n int) (admin.LogList, error) {
	return call[admin.LogList](ctx, c, "logs", n)
}

// LogTotals calls [admin.Admin.LogTotals].
func (c Client) LogTotals(ctx context.Context, q admin.LogTotalQuery) (admin.LogTotalList, error) {
	return call[admin.LogTotalList](ctx, c, "log-totals", q)
}

// EraseLog calls [admin.Admin.EraseLog].
func (c Client) EraseLog(ctx context.Context, id string) (deleted int, err error) {
	return call[int](ctx, c, "erase-log", id)
}

// PurgeOld calls [admin.Admin.PurgeOld].
func (c Client) PurgeOld(ctx context.Context, filter admin.AgeFilter) (admin.Freed, error) {
	return call[admin.Freed](ctx, c, "purge-old", filter)
}

// EraseUnusedGroups calls [admin.Admin.EraseUnusedGroups].
func (c Client) EraseUnusedGroups(ctx context.Context, filter admin.AgeFilter) (admin.Freed, error) {
	return call[admin.Freed](ctx, c, "erase-unused-groups", filter)
}

// EraseOldFiles calls [admin.Admin.EraseOldFiles].
func (c Client) EraseOldFiles(ctx context.Context, filter admin.AgeFilter) (admin.Freed, error) {
	return call[admin.Freed](ctx, c, "erase-old-files", filter)
}

// EraseUnusedRecords calls [admin.Admin.EraseUnusedRecords].
func (c Client) EraseUnusedRecords(ctx context.Context, filter admin.AgeFilter) (admin.Freed, error) {
	return call[admin.Freed](ctx, c, "erase-unused-records", filter)
}

// Sample calls [admin.Admin.Sample].
func (c Client) Sample(ctx context.Context) (admin.Sample, error) {
	return call[admin.Sample](ctx, c, "sample", struct{}{})
}

// Backup calls [admin.Admin.Backup]. dir is relative to the caller's working directory, but the relay's process
// writes it.
func (c Client) Backup(ctx context.Context, dir string) error {
	dir, err := filepath.Abs(dir)
	if err == nil {
		_, err = call[struct{}](ctx, c, "backup", []byte(dir))
	}
	return err
}

// BacksUpFiles calls [admin.Admin.BacksUpFiles].
func (c Client) BacksUpFiles(ctx context.Context) (bool, error) {
	return call[bool](ctx, c, "backs-up-files", struct{}{})
}

// CountDamagedFiles calls [admin.Admin.CountDamagedFiles].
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
	return fmt.Errorf("%s does not understand the request (%s); "+
		"check that it is a relay's admin socket, and that both programs have the same version", c.Socket, text)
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
	return nil, fmt.Errorf("cannot connect to the admin socket %s: %w; %s", c.Socket, files.WithoutPath(err), remedy)
}
