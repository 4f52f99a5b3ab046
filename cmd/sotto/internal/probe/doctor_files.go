package probe

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client"
)

func (d *doctor) lacksFiles() bool {
	return d.capabilities == nil || !slices.Contains(d.capabilities.Features, fileframe.Feature)
}

// checkFiles checks that a photo would fit, and stores, reads and erases a few bytes.
func (d *doctor) checkFiles(ctx context.Context) (status, text, advice string) {
	start := time.Now()
	err := d.sender.tryFile(ctx)
	if err == nil {
		lifetime := keptFor("files", d.capabilities.Limits.FileSeconds)
		return statusOK, fmt.Sprintf("a file is stored, read and erased in %v%s", since(start), lifetime), ""
	}
	var code frame.Code
	if refused, ok := errors.AsType[*client.RefusedError](err); ok {
		code = refused.Code
	}
	const remedy = "see sotto admin files list, and add disk space or raise --limit file-store-bytes"
	switch code {
	case frame.CodeDenied:
		return statusWarn, "the token or a policy does not permit stored files", "no harm if that is intended"
	case frame.CodeStorageFull:
		return statusFail, "the room for files is full, so attachments and links are refused", remedy
	case frame.CodeQuota:
		return statusWarn, "this address has used up its share of the room for files", remedy + "; behind a reverse proxy, set --trusted-proxy"
	}
	return statusFail, "it did not store and return a file: " + err.Error(), "see the relay's log, and check its disk or the bucket of --files"
}

func (c *Client) tryFile(ctx context.Context) error {
	var token [16]byte
	_, _ = rand.Read(token[:]) // never fails
	content := []byte(rand.Text())
	_, err := c.askFile(ctx, fileframe.Request{Op: fileframe.Create, File: token, Size: 1 << 20}, nil)
	if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeTooLarge {
		_, err = c.askFile(ctx, fileframe.Request{Op: fileframe.Create, File: token}, nil)
	}
	if err != nil {
		return err
	}
	var got []byte
	for _, r := range []fileframe.Request{
		{Op: fileframe.Segment, File: token, Length: len(content)},
		{Op: fileframe.Finish, File: token, Size: int64(len(content)), TTL: 60},
		{Op: fileframe.Read, File: fileref.IDOf(token), Length: len(content)},
	} {
		if got, err = c.askFile(ctx, r, content); err != nil {
			break
		}
	}
	if err == nil && !bytes.Equal(got, content) {
		err = errors.New("it came back changed")
	}
	if _, eraseErr := c.askFile(ctx, fileframe.Request{Op: fileframe.Erase, File: token}, nil); err == nil {
		return eraseErr
	}
	return err
}

// askFile makes a request of spec files.md, and sends data if the relay asks for it.
func (c *Client) askFile(ctx context.Context, r fileframe.Request, data []byte) ([]byte, error) {
	f := frame.Brep{Type: frame.TypeFile, Payload: r.Append(nil)}
	_, _ = rand.Read(f.ID[:])
	err := c.client.Send(ctx, &f)
	for err == nil {
		var answer frame.Brep
		if answer, err = c.next(ctx, frame.TypeFileReply, f.ID); err != nil {
			break
		}
		switch reply, malformed := fileframe.DecodeReply(answer.Payload); {
		case reply.Code != 0:
			return nil, &client.RefusedError{Code: reply.Code, Reason: reply.Reason}
		case reply.Last || malformed != nil:
			return reply.Result, malformed
		case data != nil:
			f.Payload, data = (&fileframe.Request{Op: fileframe.Data, Data: data}).Append(nil), nil
			err = c.client.Send(ctx, &f)
		}
	}
	return nil, err
}
