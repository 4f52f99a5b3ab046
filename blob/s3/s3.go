// Package s3 implements [blob.Store] in a bucket of Amazon S3 or a compatible service. A segment is an
// object whose key is the prefix followed by its name, so a copy of a [blob.Dir] is a valid store.
//
// It needs the permissions s3:PutObject, s3:GetObject, s3:DeleteObject and s3:ListBucket. In a bucket with
// versioning, deleted segments take space until a lifecycle rule removes them.
package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/blob/internal/names"
)

// A Store is a [blob.Store] in a bucket. It is safe for concurrent use. It repeats a failed request once,
// and relies on the caller's context to end one that stalls.
type Store struct {
	client    minio.Core
	transport *http.Transport
	bucket    string
	prefix    string // empty, or ending in a slash
}

var _ blob.Store = (*Store)(nil)

// Put implements [blob.Store]. It sends no checksum, since those who read a file authenticate its segments.
func (s *Store) Put(ctx context.Context, name string, data []byte) error {
	if err := names.Check(name); err != nil {
		return err
	}
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)), "", "",
		minio.PutObjectOptions{DisableContentSha256: true})
	return s.explain(ctx, "write to", err)
}

// Get implements [blob.Store].
func (s *Store) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	var o minio.GetObjectOptions
	if err := cmp.Or(names.Check(name), o.SetRange(offset, offset+int64(len(buf))-1)); err != nil {
		return err
	}
	body, info, header, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, o)
	switch response := minio.ToErrorResponse(err); {
	case response.Code == minio.NoSuchKey && !isPlain404(response):
		return blob.ErrNotFound
	case response.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return io.ErrUnexpectedEOF
	case err != nil:
		return s.explain(ctx, "read from", err)
	}
	defer body.Close()
	if offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return s.explain(ctx, "read from", errors.New("the service ignores the Range header; check any proxy in front of it"))
	}
	if info.Size >= 0 && info.Size < int64(len(buf)) {
		return io.ErrUnexpectedEOF
	}
	_, err = io.ReadFull(body, buf)
	return s.explain(ctx, "read from", err)
}

// List implements [blob.Store]. It skips objects whose keys are not names of segments.
func (s *Store) List(ctx context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return func(yield func(blob.Segment, error) bool) {
		if err := names.CheckFolder(folder); err != nil {
			yield(blob.Segment{}, err)
			return
		}
		o := minio.ListObjectsOptions{Prefix: s.prefix + folder + "/", Recursive: true, FetchOwner: new(false)}
		for object := range s.client.ListObjectsIter(ctx, s.bucket, o) {
			if object.Err != nil {
				yield(blob.Segment{}, s.explain(ctx, "list", object.Err))
				return
			}
			name := strings.TrimPrefix(object.Key, s.prefix)
			if names.Valid(name) && !yield(blob.Segment{Name: name, Size: object.Size, Stored: object.LastModified}, nil) {
				return
			}
		}
		if err := ctx.Err(); err != nil { // minio then ends the listing silently
			yield(blob.Segment{}, s.explain(ctx, "list", err))
		}
	}
}

// Delete implements [blob.Store].
func (s *Store) Delete(ctx context.Context, segments []string) error {
	if err := names.Check(segments...); err != nil {
		return err
	}
	objects := make([]minio.ObjectInfo, len(segments))
	for i, name := range segments {
		objects[i].Key = s.prefix + name
	}
	results, err := s.client.RemoveObjectsWithIter(ctx, s.bucket, slices.Values(objects), minio.RemoveObjectsOptions{})
	if err != nil {
		return s.explain(ctx, "delete from", err)
	}
	for result := range results {
		if result.Err != nil && minio.ToErrorResponse(result.Err).Code != minio.NoSuchKey {
			return s.explain(ctx, "delete from", result.Err)
		}
	}
	return s.explain(ctx, "delete from", ctx.Err()) // minio then yields nothing
}

// Durable returns true.
func (s *Store) Durable() bool { return true }

// Close closes the idle connections, and returns nil.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}
