package adminsocket

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// Each operation is a POST to /v1/NAME with its argument in JSON. The response is the result in JSON with
// status 200, or the text of an error with status 422.
const (
	pathPrefix      = "/v1/"
	maxRequestBytes = 64 << 10
)

type uploadsRequest struct {
	Filter admin.UploadFilter
	Max    int
}

type banRequest struct {
	Target   admin.Target
	Duration time.Duration
}

// newHandler serves the operations of a to a [Client]. It authenticates nobody.
func newHandler(a *admin.Admin) http.Handler {
	mux := http.NewServeMux()
	route(mux, "sessions", a.Sessions)
	route(mux, "kick", a.Kick)
	route(mux, "ban", func(ctx context.Context, r banRequest) (admin.Banned, error) { return a.Ban(ctx, r.Target, r.Duration) })
	route(mux, "unban", a.Unban)
	route(mux, "bans", func(ctx context.Context, _ struct{}) ([]relay.Ban, error) { return a.Bans(ctx) })
	route(mux, "discard-bans", func(ctx context.Context, _ struct{}) (int, error) { return a.DiscardUnreadableBans(ctx) })
	route(mux, "free-alias", a.FreeAlias)
	route(mux, "guests", func(ctx context.Context, _ struct{}) ([]admin.Guest, error) { return a.Guests(ctx) })
	route(mux, "remove-guest", func(ctx context.Context, key crypto.PublicKey) (struct{}, error) {
		return struct{}{}, a.RemoveGuest(ctx, key)
	})
	route(mux, "promote-guest", func(ctx context.Context, key crypto.PublicKey) (struct{}, error) {
		return struct{}{}, a.PromoteGuest(ctx, key)
	})
	route(mux, "move-guests", a.RestoreGuests)
	route(mux, "inboxes", a.Inboxes)
	route(mux, "messages", a.Messages)
	route(mux, "purge", a.Purge)
	route(mux, "logs", a.Logs)
	route(mux, "log-totals", a.LogTotals)
	route(mux, "erase-log", a.EraseLog)
	route(mux, "files", a.Files)
	route(mux, "erase-files", a.EraseFiles)
	route(mux, "uploads", func(ctx context.Context, r uploadsRequest) (admin.UploadList, error) {
		return a.Uploads(ctx, r.Filter, r.Max)
	})
	route(mux, "erase-uploads", a.EraseUploads)
	route(mux, "records", a.Records)
	route(mux, "erase-records", a.EraseRecords)
	route(mux, "purge-old", a.PurgeOld)
	route(mux, "erase-unused-groups", a.EraseUnusedGroups)
	route(mux, "erase-old-files", a.EraseOldFiles)
	route(mux, "erase-unused-records", a.EraseUnusedRecords)
	route(mux, "sample", func(ctx context.Context, _ struct{}) (admin.Sample, error) { return a.Sample(ctx) })
	route(mux, "count-damaged-files", func(ctx context.Context, _ struct{}) (int, error) { return a.CountDamagedFiles(ctx) })
	route(mux, "backs-up-files", func(context.Context, struct{}) (bool, error) { return a.BacksUpFiles(), nil })
	route(mux, "backup", func(ctx context.Context, dir []byte) (struct{}, error) { // a path need not be UTF-8
		if !filepath.IsAbs(string(dir)) {
			return struct{}{}, errors.New("the backup directory must be an absolute path")
		}
		return struct{}{}, a.Backup(ctx, string(dir))
	})
	return mux
}

func route[In, Out any](mux *http.ServeMux, name string, operation func(context.Context, In) (Out, error)) {
	mux.HandleFunc("POST "+pathPrefix+name, func(w http.ResponseWriter, r *http.Request) {
		var in In
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
		if err == nil {
			decoder := json.NewDecoder(bytes.NewReader(body))
			decoder.DisallowUnknownFields() // ignoring a newer client's condition could select too much
			err = decoder.Decode(&in)
		}
		if err != nil {
			http.Error(w, "invalid request: "+err.Error(), http.StatusBadRequest)
			return
		}
		out, err := operation(r.Context(), in)
		if err == nil {
			body, err = json.Marshal(out)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body)
	})
}
