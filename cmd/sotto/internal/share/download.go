package share

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	local "github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/transport"
)

// maxArchiveItems bounds the top-level entries of a link's archive. It is more than sotto share can offer.
const maxArchiveItems = 100_000

// A downloader is one run of sotto get for a link.
type downloader struct {
	*receiver
	directory *directory // nil for standard output
	notices   *noticeBoard
	client    *client.Client // nil for an outsider
	web       *http.Client   // only for an outsider
	file      *files.File
	offer     *offer // has one item, the stored file
}

// download fetches the file of a link.
func (r *receiver) download(ctx context.Context) (err error) {
	d := &downloader{receiver: r, notices: &noticeBoard{Options: r.Options}}
	if d.directory, _ = r.destination.(*directory); d.directory != nil {
		d.directory.link = fmt.Sprintf("%.16x", sha256.Sum256([]byte(label.LinkDownload+r.Ref.String())))
	}
	urls := []*url.URL{r.URL}
	if r.RelayFromLink && r.IsWeb() {
		urls = relayURLs(r.URL)
	}
	for _, r.URL = range urls {
		err = runStored(ctx, r.Options, func(ctx context.Context, c *client.Client) error {
			d.client = c
			return d.run(ctx)
		})
		if !errors.Is(err, transport.ErrRejected) || r.Status().Logins > 0 {
			break
		}
	}
	if account.IsRefusedLogin(err) && d.client == nil && r.IsWeb() {
		return d.runAsOutsider(ctx, err)
	}
	return err
}

// runAsOutsider fetches the file by HTTP. refusal says why the relay has not let the user in.
func (d *downloader) runAsOutsider(ctx context.Context, refusal error) error {
	ctx, stop := d.Console.UntilHangUp(ctx, 0)
	defer stop()
	return d.RunWithoutLogin(ctx, d.Timeout, func(ctx context.Context, web *http.Client) error {
		d.web = web
		err := d.run(ctx)
		switch {
		case errors.Is(err, files.ErrNotPublic):
			return refusal
		case err == errNotForOutsiders:
			return fmt.Errorf("%w; ask for a new link. If it is only for the relay's users instead, log in: %w", err, refusal)
		}
		return explainStored(ctx, d.Options, err)
	})
}

var errNotForOutsiders = errors.New("the file has probably expired or been erased")

func (d *downloader) run(ctx context.Context) error {
	err := d.transfer(ctx)
	if d.file != nil {
		d.file.Close()
	}
	hopeless := errors.Is(err, files.ErrDamaged) || errors.Is(err, files.ErrNotFound) || errors.Is(err, archive.ErrInvalid) || err == errDeclined
	d.destination.close(err != nil && !hopeless)
	switch slip, _ := errors.AsType[*slipError](err); {
	case slip != nil:
		return fmt.Errorf("%s; run this again, and %s", slip.reason, slip.remedy)
	case errors.Is(err, files.ErrNotFound) && time.Now().After(d.Ref.Expires()):
		return fmt.Errorf("the link expired on %s; ask for a new one", formatExpiry(*d.Ref))
	case errors.Is(err, files.ErrNotFound) && d.web != nil:
		return errNotForOutsiders
	case errors.Is(err, files.ErrNotFound):
		return fmt.Errorf("the relay no longer has the file (%s); ask for a new link", strings.TrimPrefix(err.Error(), files.ErrNotFound.Error()+": "))
	case err != nil:
		return explainWrite(d.Dir, err)
	case d.Ref.Token() == files.Token{}:
	case d.notices.missing.Load() > 0:
		d.Console.Warnf("the link is for one download, but stays valid because entries are missing")
	default:
		if err := eraseWith(ctx, d.erase); err != nil && !errors.Is(err, files.ErrNotFound) {
			d.Console.Warnf("the link is for one download, but its file could not be erased (%v); ask the sender to revoke it", err)
		}
	}
	return d.notices.result()
}

// open starts reading the file from its beginning.
func (d *downloader) open(ctx context.Context) (err error) {
	d.Watchdog.Reset()
	defer d.Watchdog.Allow(untimed)
	if d.web != nil {
		d.file, err = files.OpenPublic(ctx, d.web, d.URL.String(), *d.Ref)
	} else {
		d.file, err = files.Open(ctx, d.client, *d.Ref)
	}
	return err
}

func (d *downloader) erase(ctx context.Context) error {
	if d.web != nil {
		return files.ErasePublic(ctx, d.web, d.URL.String(), *d.Ref)
	}
	return files.Erase(ctx, d.client, d.Ref.Token())
}

func (d *downloader) transfer(ctx context.Context) error {
	if err := d.open(ctx); err != nil {
		return err
	}
	name, kind := d.file.Name, kindFile
	if d.file.Type == archiveType {
		name, kind = strings.TrimSuffix(name, ".tar"), kindArchive
	}
	name = local.LocalName(cmp.Or(name, "file"))
	d.offer = &offer{Items: []item{{Name: []byte(name), Kind: kind, Size: d.file.Size, Entries: 1}}}
	if err := d.decide(ctx, d.offer); err != nil {
		return err
	}
	l := &link{ctx: ctx, notices: d.notices}
	var err error
	if d.directory != nil {
		err = d.stage(l)
	} else {
		out := d.destination.(*standardOutput)
		out.ctx = ctx
		err = d.copyTo(l, writerFunc(out.write))
	}
	if err != nil {
		return err
	}
	saved, err := d.destination.commit(func() error { return nil })
	if err == nil {
		d.showSaved(d.offer, saved, 0)
		d.showIncomplete(l)
	}
	return err
}

// copyTo writes the rest of the file, and returns nil only if all of it has been verified.
func (d *downloader) copyTo(l *link, w io.Writer) error {
	defer startMeter(d.Options, d.client, l, d.offer, func(int64) {})()
	_, err := io.CopyBuffer(struct{ io.Writer }{w}, watched(d.Options, l, d.file, d.Timeout, untimed), make([]byte, chunkSize))
	return err
}

// stage downloads the file, and makes it or its items ready to be committed.
func (d *downloader) stage(l *link) error {
	f, err := d.directory.openDownload()
	if err != nil {
		return err
	}
	defer f.Close()
	resumed, err := d.resume(l, f)
	if resumed && errors.Is(err, files.ErrDamaged) {
		d.Console.Warnf("the file does not match its link; starting again without what arrived earlier")
		if err = cmp.Or(d.file.Close(), f.Truncate(0), d.open(l.ctx)); err == nil {
			_, err = d.resume(l, f)
		}
	}
	if err != nil {
		return err
	}
	if d.offer.Items[0].Kind == kindArchive {
		return d.unpack(l, f)
	}
	if err := cmp.Or(local.Sync(f), f.Close(), l.ctx.Err()); err != nil {
		return err
	}
	if _, err := d.begin(l, d.offer); err != nil {
		return err
	}
	return d.directory.stage.AddDownload(d.offer.title())
}

// resume completes f, and reports whether it has relied on what f had.
func (d *downloader) resume(l *link, f *os.File) (resumed bool, err error) {
	used, err := d.file.Resume(fromStart(l.ctx, f, d.file.Size))
	if err == nil {
		err = f.Truncate(used)
	}
	if err != nil {
		return false, err
	}
	l.done.Store(used)
	return used > 0, d.copyTo(l, archive.WriterAt(f, used))
}

// fromStart reads f until ctx ends.
func fromStart(ctx context.Context, f *os.File, size int64) io.Reader {
	r := io.NewSectionReader(f, 0, size)
	return bufio.NewReaderSize(readerFunc(func(b []byte) (int, error) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		return r.Read(b)
	}), chunkSize)
}

func (d *downloader) begin(l *link, o *offer) (archive.Sink, error) {
	d.notices.open(o)
	return d.directory.beginTree(d.offer.resumable(), o, func(n notice) error { return l.announce(n, o) })
}

// unpack stages the items of a verified archive. If they are not the one whose name was shown, it asks again.
func (d *downloader) unpack(l *link, f *os.File) error {
	o, err := listArchive(io.NewSectionReader(f, 0, d.file.Size), d.file.Size)
	if err != nil {
		return err
	}
	if err := d.directory.checkRoom(o.room(), 0); err != nil {
		return err
	}
	if len(o.Items) > 1 || o.title() != d.offer.title() {
		if err := d.showOffer(o); err != nil {
			return err
		}
		if err := d.consent(l.ctx); err != nil {
			return err
		}
	}
	sink, err := d.begin(l, o)
	if err != nil {
		return err
	}
	l.done.Store(0)
	defer startMeter(d.Options, d.client, l, o, func(int64) {})()
	return archive.ReadTar(fromStart(l.ctx, f, d.file.Size), &guard{sink: sink, done: &l.done, coming: o.Items})
}

// listArchive returns the offer that covers an archive of this size. A guard has to check its entries.
func listArchive(r io.Reader, size int64) (*offer, error) {
	o := new(offer)
	for entries := tar.NewReader(r); ; {
		h, err := entries.Next()
		switch {
		case err == io.EOF && len(o.Items) == 0:
			return nil, fmt.Errorf("%w: it is empty", archive.ErrInvalid)
		case err == io.EOF:
			if err := o.check(); err != nil {
				return nil, fmt.Errorf("%w: %v", archive.ErrInvalid, err)
			}
			return o, nil
		case errors.As(err, new(*os.PathError)):
			return nil, err
		case err != nil:
			return nil, fmt.Errorf("%w: %v", archive.ErrInvalid, err)
		case h.Size < 0 || h.Size > size: // A sparse file can claim such a size.
			return nil, fmt.Errorf("%w: its files are larger than itself", archive.ErrInvalid)
		}
		if name := strings.TrimSuffix(h.Name, "/"); len(o.Items) == 0 || !strings.Contains(name, "/") {
			if len(o.Items) == maxArchiveItems || len(name) > maxName {
				return nil, fmt.Errorf("%w: it has too many items, or too long a name", archive.ErrInvalid)
			}
			o.Items = append(o.Items, item{Name: []byte(name), Kind: kindFile})
		}
		it := &o.Items[len(o.Items)-1]
		if it.Entries == 0 && h.Typeflag == tar.TypeDir {
			it.Kind = kindFolder
		}
		it.Size, it.Entries, size = it.Size+h.Size, it.Entries+1, size-h.Size
	}
}
