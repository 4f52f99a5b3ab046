package share

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// UploadOptions holds the arguments of sotto share --link. Text and Local are unused.
type UploadOptions struct {
	*SendOptions
	Once        bool
	RevokeFlags string // those that sotto share --revoke needs to reach the relay, each after a space
}

// An uploader is one run of sotto share --link.
type uploader struct {
	*UploadOptions
	*sources
}

// Upload stores files at the relay, and prints their link. The link has either everything, or there is none.
func Upload(ctx context.Context, o *UploadOptions) error {
	sources, err := findSources(o.SendOptions)
	if missing, ok := errors.AsType[*noSourceError](err); ok { // --link takes no -m
		return fmt.Errorf("cannot share: %w; the arguments are files or folders; "+
			"for a text, pipe it into sotto share --link -", missing.err)
	}
	if err != nil {
		return fmt.Errorf("cannot share: %w", err)
	}
	if _, stream := sources.offer.split(); stream != nil && len(sources.paths) > 1 {
		return errors.New("a link cannot have a stream of unknown size together with other items; make a link for each")
	}
	if _, err := sources.scan(ctx); err != nil {
		return err
	}
	if len(sources.problems) > 0 {
		return incompleteLink(sources.problems[0])
	}
	sources.warn(o.Console)
	return runStored(ctx, o.Options, (&uploader{o, sources}).run)
}

func incompleteLink(n notice) error {
	return fmt.Errorf("no link was made, because it would lack %s: %s; correct that, or leave it out with --exclude", n.Path, n.Reason)
}

func (u *uploader) run(ctx context.Context, c *client.Client) error {
	relay, err := c.Capabilities(ctx)
	switch { // Check the relay before standard input is used up.
	case errors.As(err, new(*client.RefusedError)):
		return files.ErrUnsupported
	case err != nil:
		return err
	case !slices.Contains(relay.Features, fileframe.Feature):
		return unsupported.WithReason(files.ErrUnsupported, relay.Unavailable[fileframe.Feature])
	}
	start := time.Now()
	ref, err := u.put(ctx, c)
	if err != nil {
		return err
	}
	now := time.UnixMilli(relay.Time).Add(time.Since(start))
	if u.Status().Logins > 1 { // the upload may have ended at another node, or after a restart with other settings
		if current, err := c.Capabilities(ctx); err == nil {
			relay = current
		}
	}
	id := u.keep(ctx, ref)
	if err = ctx.Err(); err == nil {
		err = u.print(ref, id, relay)
	}
	if err != nil {
		if id != "" {
			forget(ctx, u.Console, ref.Token())
		}
		_ = erase(ctx, c, ref) // nobody has its key, and it expires in any case
		return err
	}
	u.advise(ref, id, relay, now)
	return nil
}

func (u *uploader) put(ctx context.Context, c *client.Client) (files.Ref, error) {
	options, atLeast := u.describe()
	r, w := io.Pipe()
	defer r.Close()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })() // a read of standard input cannot be interrupted
	go func() { w.CloseWithError(u.produce(ctx, w, options.Type == archiveType)) }()
	defer awaitTurns(ctx, u.Options, c)()
	l := &link{ctx: ctx}
	stop := startMeter(u.Options, c, l, &u.offer, func(int64) {})
	ref, err := files.Put(ctx, c, estimated{watched(u.Options, l, r, untimed, u.Timeout), atLeast}, options)
	if stop(); err == nil {
		reportStream(u.Console, &u.offer, ref.Size())
	} else if failure, ok := errors.AsType[*sourceError](err); ok {
		err = failure.error
	}
	return ref, err
}

// describe returns the options of the stored file, and the least size that it will have.
func (u *uploader) describe() (_ *files.Options, atLeast int64) {
	const tarHeader = 512
	first := u.offer.Items[0]
	o := &files.Options{Name: strings.ToValidUTF8(string(first.Name), "_"), TTL: u.Expire, Link: true}
	switch size, entries := u.offer.totals(); {
	case len(u.offer.Items) > 1:
		o.Name = "files"
		fallthrough
	case first.Kind == kindFolder:
		o.Name, o.Type = o.Name+".tar", archiveType
		return o, size + entries*tarHeader
	}
	o.Type, o.Size = mime.TypeByExtension(path.Ext(o.Name)), first.Size
	if f, ok := u.Console.Stdin.(*os.File); ok && u.paths[0] == "-" {
		at, _ := f.Seek(0, io.SeekCurrent) // Seeking works for a regular file.
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return o, info.Size() - at
		}
	}
	return o, o.Size
}

// estimated answers the seeks by which files.Put guesses a size, so that the relay can refuse it at once.
type estimated struct {
	io.Reader
	size int64
}

func (e estimated) Seek(_ int64, whence int) (int64, error) {
	if whence == io.SeekEnd {
		return e.size, nil
	}
	return 0, nil
}

// A sourceError is a failure to read what is shared, which needs no further explanation.
type sourceError struct{ error }

// produce writes the content of the stored file.
func (u *uploader) produce(ctx context.Context, w io.Writer, asArchive bool) (err error) {
	defer func() {
		if err != nil {
			err = &sourceError{err}
		}
	}()
	write := func(b []byte) error {
		_, err := w.Write(b)
		return err
	}
	switch {
	case len(u.listings) == 0:
		_, err := copyStream(ctx, u.Console, write, u.paths[0])
		return err
	case !asArchive:
		return u.pack(plainOutput(write))
	}
	tar := archive.NewTarWriter(w)
	if err := u.pack(&linkWatcher{Sink: tar, console: u.Console}); err != nil {
		return err
	}
	return tar.Close()
}

func (u *uploader) pack(sink archive.Sink) (err error) {
	packer := archive.Packer{Exclude: u.exclude, Recheck: true, LeftOut: func(path string, why error) error {
		if why != archive.ErrSpecial {
			return incompleteLink(leftOut(path, why))
		}
		u.Console.Warnf("%s is left out: %v", path, why)
		return nil
	}}
	for i := 0; i < len(u.listings) && err == nil; i++ {
		err = packer.Pack(sink, u.paths[i], string(u.offer.Items[i].Name), u.listings[i])
	}
	return err
}

func (u *uploader) revokeCommand(ref files.Ref) string {
	return "sotto share --revoke " + ref.Token().String() + u.RevokeFlags
}

// print writes the link to standard output. id is its ID in the user's list, or empty.
func (u *uploader) print(ref files.Ref, id string, relay *frame.Capabilities) (err error) {
	url := formatLink(u.URL, ref.String())
	if u.Once {
		url = formatLink(u.URL, ref.StringWithToken())
	}
	if u.JSON {
		line := map[string]any{"type": "link", "link": url, "size": ref.Size(),
			"expires": ref.Expires().UTC(), "code": ref.Token().String(), "revoke": u.revokeCommand(ref)}
		if isPrivate(relay) {
			line["outsiders"] = u.admitsOutsiders(relay)
		}
		if id != "" {
			line["id"] = id
		}
		err = console.WriteJSON(u.Console.Stdout, line)
	} else {
		_, err = fmt.Fprintln(u.Console.Stdout, url)
	}
	if err == nil && u.QR {
		err = meet.WriteQR(u.Console.Stderr, url)
	}
	return outputError(err)
}

// advise says how long and for whom the link works. now is the time on the relay's clock.
func (u *uploader) advise(ref files.Ref, id string, relay *frame.Capabilities, now time.Time) {
	expiry := "the link expires on " + formatExpiry(ref)
	if u.Once {
		expiry += ", or when its reader erases the file: sotto get does that after the download, and a browser offers it"
	}
	if lifetime := ref.Expires().Sub(now); lifetime < u.Expire-u.Expire/1000-5*time.Second {
		expiry += fmt.Sprintf("; the relay has shortened the %s that were asked for", input.FormatDuration(u.Expire))
	}
	u.Console.Warnf("%s", expiry)
	if !u.Status().Durable {
		u.Console.Warnf("the relay keeps its data in memory, so a restart of it ends the link")
	}
	if !u.IsWeb() || !slices.Contains(relay.Features, fileframe.LinksFeature) {
		u.Console.Warnf("the link works only with sotto get; a browser needs a ws:// or wss:// relay that runs with --file-links")
	}
	switch {
	case !isPrivate(relay):
	case u.admitsOutsiders(relay):
		u.Console.Warnf("anybody who has the link can download the file, also without access to the relay")
	case slices.Contains(relay.Features, fileframe.PublicFeature):
		u.Console.Warnf("the link works only for the relay's users; for others, make it with the relay's ws:// or wss:// URL")
	default:
		u.Console.Warnf("the link works only for the relay's users; for others, its operator must run it with --public-file-links")
	}
	if u.IsLoopback() {
		u.Console.Warnf("the link works only on this machine, because its relay is at %s; choose one that others reach with --relay or sotto use", u.URL.Host)
	}
	if id != "" {
		u.Console.Warnf("sotto share --list shows the link as %s; on this machine, that ID or the link can replace the code below", id)
	}
	u.Console.Warnf("to erase the file earlier, run this, and keep its code private: %s", u.revokeCommand(ref))
}

// isPrivate reports whether the relay restricts who can log in.
func isPrivate(relay *frame.Capabilities) bool {
	return slices.Contains(relay.Features, fileframe.PrivateFilesFeature)
}

func (u *uploader) admitsOutsiders(relay *frame.Capabilities) bool {
	return u.IsWeb() && slices.Contains(relay.Features, fileframe.PublicFeature)
}
