package s3

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/blob/blobtest"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/s3test"
)

// Every test that calls Open sets static credentials and a loopback endpoint.
func TestMain(m *testing.M) {
	checkTimeout = time.Minute
	minio.DefaultRetryUnit = time.Millisecond
	testenv.Main(m)
}

func open(t *testing.T, url string) *Store {
	t.Helper()
	s, err := Open(t.Context(), url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func count(t *testing.T, s *Store, folder string) (n int) {
	for _, err := range s.List(t.Context(), folder) {
		require.NoError(t, err)
		n++
	}
	return n
}

func TestSeaweedFS(t *testing.T) {
	server := s3test.Start(t)
	s3test.Setenv(t)
	ctx, one := t.Context(), []byte("x")

	blobtest.TestStore(t, func(t *testing.T) blob.Store { return open(t, server.URL(t.Name())) })

	t.Run("Keys", func(t *testing.T) {
		top, inner := open(t, server.URL("")), open(t, server.URL("p/q/"))
		assert.Zero(t, count(t, top, "check"))
		require.NoError(t, inner.Put(ctx, "a/0", one))
		assert.NoError(t, top.Get(ctx, "p/q/a/0", 0, make([]byte, 1)))
		require.NoError(t, open(t, server.URL("p/q/a/Foreign")).Put(ctx, "a/0", one))
		assert.Equal(t, 1, count(t, inner, "a"))
		assert.ErrorContains(t, inner.Put(ctx, "../0", one), "invalid name")
		assert.ErrorContains(t, inner.Get(ctx, "../0", 0, one), "invalid name")
		assert.ErrorContains(t, inner.Delete(ctx, []string{"../0"}), "invalid name")
	})

	t.Run("Pages", func(t *testing.T) {
		s := open(t, server.URL("pages"))
		var writers sync.WaitGroup
		for folder := range 7 {
			writers.Go(func() {
				for i := range 143 {
					assert.NoError(t, s.Put(ctx, fmt.Sprintf("a/%d/%d", folder, i), one))
				}
			})
		}
		writers.Wait()
		assert.Equal(t, 1001, count(t, s, "a"))
	})

	t.Run("Misconfigured", func(t *testing.T) {
		for _, c := range []struct{ key, secret, url, want string }{
			{"unknown", s3test.SecretKey, server.URL(""), "check the credentials"},
			{s3test.AccessKey, "wrong-secret", server.URL(""), "check the credentials"},
			{s3test.ReadOnlyKey, s3test.SecretKey, server.URL(""), "s3:PutObject"},
			{s3test.AccessKey, s3test.SecretKey, strings.Replace(server.URL(""), "http:", "https:", 1), "does not use TLS"},
		} {
			t.Setenv("AWS_ACCESS_KEY_ID", c.key)
			t.Setenv("AWS_SECRET_ACCESS_KEY", c.secret)
			s, err := Open(ctx, c.url)
			assert.Nil(t, s)
			require.ErrorContains(t, err, c.want)
			assert.NotContains(t, err.Error(), c.secret)
		}
	})

	t.Run("MissingBucket", func(t *testing.T) {
		s := open(t, server.URL(""))
		s.bucket = "missing"
		err := s.Get(ctx, "a/0", 0, make([]byte, 1))
		assert.ErrorContains(t, err, "create the bucket")
		assert.NotErrorIs(t, err, blob.ErrNotFound)
	})

	checkTimeout = 50 * time.Millisecond
	defer func() { checkTimeout = time.Minute }()
	server.Pause()
	s, err := Open(ctx, server.URL("late"))
	require.ErrorIs(t, err, ErrUnreachable)
	defer s.Close()
	server.Resume()
	assert.NoError(t, s.Put(ctx, "a/0", one))
	server.Stop()
	assert.ErrorIs(t, s.Get(ctx, "a/0", 0, make([]byte, 1)), ErrUnreachable)
}

// openFake calls Open for a service on loopback. It closes any store at the end of the test.
func openFake(t *testing.T, endpoint string) (*Store, error) {
	s3test.Setenv(t)
	s, err := Open(t.Context(), "s3://bucket?endpoint="+endpoint)
	if s != nil {
		t.Cleanup(func() { _ = s.Close() })
	}
	return s, err
}

func serve(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>two\nlines</Message></Error>", code)
}

func TestOpenRefused(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, want string
		passing    error
	}{
		{404, "NoSuchBucket", "create the bucket", nil},
		{400, "AuthorizationHeaderMalformed", "region", nil},
		{403, "RequestTimeTooSkewed", "clock", nil},
		{501, "NotImplemented", "that of an S3 service", nil},
		{503, "SlowDown", "check its status", ErrUnreachable},
		{507, "XMinioStorageFull", "quota", blob.ErrFull},
	} {
		var requests atomic.Int32
		s, err := openFake(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { requests.Add(1); refuse(w, c.status, c.code) }))
		require.ErrorContains(t, err, c.want)
		assert.NotContains(t, err.Error(), "\n")
		assert.LessOrEqual(t, requests.Load(), int32(2))
		if assert.Equal(t, c.passing != nil, s != nil, c.code); s != nil {
			assert.ErrorIs(t, err, c.passing)
		}
	}

	s, err := openFake(t, "http://"+testenv.FreeAddress(t))
	assert.NotNil(t, s)
	assert.ErrorIs(t, err, ErrUnreachable)

	untrusted := httptest.NewUnstartedServer(http.NotFoundHandler())
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	s, err = openFake(t, untrusted.URL)
	assert.Nil(t, s)
	assert.ErrorContains(t, err, "SSL_CERT_FILE")
}

func TestOpenTriesEveryOperation(t *testing.T) {
	for fault, want := range map[string]string{
		"read": "cannot read from", "list": "cannot list", "delete": "cannot delete from",
		"range": "ignores the Range header", "unlisted": "is missing", "cut": ErrUnreachable.Error(),
		"hidden": "does not answer NoSuchKey for a missing object", "error page": "does not answer NoSuchKey",
	} {
		var object atomic.Pointer[[2]string] // key and content
		var deleted atomic.Bool
		_, err := openFake(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			listing := r.URL.Query().Has("list-type")
			switch {
			case r.Method == "PUT":
				content, _ := io.ReadAll(r.Body)
				object.Store(&[2]string{strings.TrimPrefix(r.URL.Path, "/bucket/"), string(content)})
			case r.Method == "POST":
				deleted.Store(true)
				fmt.Fprint(w, "<DeleteResult><Error><Code>AccessDenied</Code></Error></DeleteResult>")
			case listing && fault == "list", !listing && fault == "read":
				refuse(w, 403, "AccessDenied")
			case listing && fault == "unlisted":
				fmt.Fprint(w, "<ListBucketResult/>")
			case listing:
				fmt.Fprintf(w, "<ListBucketResult><Contents><Key>%s</Key></Contents></ListBucketResult>", object.Load()[0])
			case r.URL.Path != "/bucket/"+object.Load()[0] && fault == "hidden":
				refuse(w, 403, "AccessDenied")
			case r.URL.Path != "/bucket/"+object.Load()[0] && fault == "error page":
				http.NotFound(w, r)
			case r.URL.Path != "/bucket/"+object.Load()[0]:
				refuse(w, 404, "NoSuchKey")
			case fault == "cut":
				w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
				w.Header().Set("Content-Range", "bytes 1-99/100")
				w.Header().Set("Content-Length", "99")
				fmt.Fprint(w, "x")
			default:
				if fault == "range" {
					r.Header.Del("Range")
				}
				http.ServeContent(w, r, "", time.Now(), strings.NewReader(object.Load()[1]))
			}
		}))
		assert.ErrorContains(t, err, want, fault)
		assert.NotErrorIs(t, err, io.ErrUnexpectedEOF, fault)
		assert.True(t, deleted.Load(), fault)
	}
}

func TestOnlyNoSuchKeyMeansMissing(t *testing.T) {
	var answer atomic.Pointer[string] // the body of a 404
	s, err := openFake(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		if answer.Load() == nil {
			refuse(w, 503, "SlowDown") // so that Open returns the store
			return
		}
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, *answer.Load())
	})+"&region=test")
	require.ErrorIs(t, err, ErrUnreachable)

	for _, body := range []string{"", "404 page not found\n", "<html><h1>404 Not Found</h1></html>", `{"message":"no route"}`} {
		answer.Store(&body)
		err := s.Get(t.Context(), "a/0", 0, make([]byte, 1))
		assert.NotErrorIs(t, err, blob.ErrNotFound, body)
		assert.ErrorContains(t, err, "any proxy in front of", body)
		assert.Error(t, s.Delete(t.Context(), []string{"a/0"}), body)
	}
	answer.Store(new(`<?xml version="1.0"?><Error><Code>NoSuchKey</Code></Error>`))
	assert.ErrorIs(t, s.Get(t.Context(), "a/0", 0, make([]byte, 1)), blob.ErrNotFound)
}

func TestOpenCanceled(t *testing.T) {
	s3test.Setenv(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s, err := Open(ctx, "s3://bucket?endpoint=http://"+testenv.FreeAddress(t))
	assert.Nil(t, s)
	assert.ErrorIs(t, err, context.Canceled)
}

func TestParse(t *testing.T) {
	for _, name := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_REGION", "AWS_DEFAULT_REGION"} {
		t.Setenv(name, "")
	}
	expect := func(url, want string) {
		t.Helper()
		l, err := parse(url)
		require.NoError(t, err)
		assert.Equal(t, want, fmt.Sprintf("%s,%s,%s,%s", l.bucket, l.prefix, l.region, l.endpoint))
	}
	expect("s3://bucket", "bucket,,,https://s3.amazonaws.com")
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
	t.Setenv("AWS_DEFAULT_REGION", "r1")
	expect("s3://bucket/", "bucket,,r1,http://127.0.0.1:1")
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:2")
	t.Setenv("AWS_REGION", "r2")
	expect("s3://bucket/a/B.c", "bucket,a/B.c/,r2,http://127.0.0.1:2")
	expect("s3://bucket/a/?region=r3&endpoint=https://[::1]:3", "bucket,a/,r3,https://[::1]:3")

	for url, want := range map[string]string{
		"":                             "the form s3://",
		"https://bucket/hunter2":       "the form s3://",
		"s3://key:hunter2":             "the form s3://",
		"s3:///hunter2":                "bucket name",
		"s3://localhost:9000/bucket":   "?endpoint=",
		"s3://bucket/a/../hunter2":     "prefix",
		"s3://key:hunter2@bucket":      "credentials",
		"s3://key:a/hunter2@bucket":    "credentials",
		"s3://bucket?secret=hunter2":   "only the parameters",
		"s3://bucket?region=a;hunter2": "only the parameters",
		"s3://bucket?region=a/hunter2": "region",
		"s3://bucket?endpoint=http://key:hunter2%40localhost": "credentials",
		"s3://bucket?endpoint=localhost:9000":                 "https://HOST",
		"s3://bucket?endpoint=http://localhost/hunter2":       "https://HOST",
	} {
		_, err := parse(url)
		require.ErrorContains(t, err, want, url)
		assert.NotContains(t, err.Error(), "hunter2")
	}
}

func FuzzParse(f *testing.F) {
	f.Add("s3://bucket/a/b?endpoint=http://127.0.0.1:1&region=r")
	f.Fuzz(func(t *testing.T, url string) {
		if l, err := parse(url); err == nil {
			assert.Nil(t, l.endpoint.User)
			assert.NotContains(t, "/"+l.prefix, "/../")
		}
	})
}
