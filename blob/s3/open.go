package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/sotto-relay/sotto/blob"
)

var checkTimeout = 5 * time.Second // tests change it

// Open returns the store at a URL of the form
//
//	s3://BUCKET[/PREFIX][?endpoint=URL&region=REGION]
//
// The endpoint defaults to AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or Amazon's, and the region to AWS_REGION,
// AWS_DEFAULT_REGION or what the service reports. Credentials come from AWS_ACCESS_KEY_ID and
// AWS_SECRET_ACCESS_KEY, the shared credentials file, or the role of the web identity, container or
// instance, in that order.
//
// Open takes up to five seconds to write, read, list and delete an object in the folder "check". If the
// error wraps [ErrUnreachable] or [blob.ErrFull], Open also returns the store, which works once the service
// does. After any other error the store is nil, and the settings are wrong or ctx is done.
func Open(ctx context.Context, rawURL string) (*Store, error) {
	l, err := parse(rawURL)
	if err != nil {
		return nil, err
	}
	creds, err := findCredentials()
	if err != nil {
		return nil, err
	}
	secure := l.endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, fmt.Errorf("s3: %w", err)
	}
	transport.MaxIdleConnsPerHost = 64 // for several uploads at once
	client, err := minio.NewCore(l.endpoint.Host, &minio.Options{
		Creds: creds, Secure: secure, Transport: transport, Region: l.region, MaxRetries: 2, // it counts the first attempt
	})
	if err != nil {
		return nil, fmt.Errorf("s3: invalid endpoint: %w", err)
	}
	s := &Store{client: *client, transport: transport, bucket: l.bucket, prefix: l.prefix}
	ctx, cancel := context.WithTimeoutCause(ctx, checkTimeout, errNoAnswer)
	defer cancel()
	if err = s.check(ctx); err != nil && !errors.Is(err, ErrUnreachable) && !errors.Is(err, blob.ErrFull) {
		_ = s.Close()
		return nil, err
	}
	return s, err
}

type location struct {
	bucket, prefix, region string
	endpoint               *url.URL
}

var validPrefix = regexp.MustCompile(`^([\w-][\w.=-]*/)*$`)

// parse quotes no part of the URL in its errors, since any part may be a misplaced secret.
func parse(rawURL string) (l location, err error) {
	const noCredentials = "must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead"
	if strings.Contains(rawURL, "@") {
		return l, errors.New("s3: the URL " + noCredentials)
	}
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme != "s3" || u.Fragment != "" {
		return l, errors.New("s3: the URL must have the form s3://BUCKET[/PREFIX][?endpoint=URL&region=REGION]")
	}
	if l.bucket = u.Host; s3utils.CheckValidBucketName(l.bucket) != nil || strings.Contains(l.bucket, ":") {
		return l, errors.New("s3: the URL must begin with s3:// and a valid bucket name; give the service's address as ?endpoint=URL")
	}
	if l.prefix = strings.Trim(u.Path, "/"); l.prefix != "" {
		l.prefix += "/"
	}
	if !validPrefix.MatchString(l.prefix) {
		return l, errors.New("s3: the prefix must consist of letters, digits and the characters - _ . =, with single slashes between elements that do not begin with . or =")
	}
	query, err := url.ParseQuery(u.RawQuery)
	for key, values := range query {
		if key != "endpoint" && key != "region" || len(values) > 1 {
			err = errors.ErrUnsupported
		}
	}
	if err != nil {
		return l, errors.New("s3: the URL may have only the parameters endpoint and region, once each, and " + noCredentials)
	}
	l.region = cmp.Or(query.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if strings.Trim(strings.ToLower(l.region), "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return l, errors.New("s3: the region must be a name such as eu-west-1")
	}
	endpoint := cmp.Or(query.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	if strings.Contains(endpoint, "@") {
		return l, errors.New("s3: the endpoint " + noCredentials)
	}
	e, err := url.Parse(endpoint)
	if err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Hostname() == "" || strings.Trim(e.Path, "/")+e.RawQuery != "" {
		return l, errors.New("s3: the endpoint must have the form https://HOST[:PORT] or http://HOST[:PORT]")
	}
	l.endpoint = e
	return l, nil
}

// findCredentials chooses a source. minio's own chain would hide a source's error, and continue anonymously.
func findCredentials() (*credentials.Credentials, error) {
	if (os.Getenv("AWS_ACCESS_KEY_ID") == "") != (os.Getenv("AWS_SECRET_ACCESS_KEY") == "") {
		return nil, errors.New("s3: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")
	}
	for _, creds := range []*credentials.Credentials{credentials.NewEnvAWS(), credentials.NewFileAWSCredentials("", "")} {
		if v, err := creds.GetWithContext(nil); err == nil && v.AccessKeyID != "" {
			return creds, nil
		}
	}
	if os.Getenv("AWS_PROFILE") != "" {
		return nil, errors.New("s3: the shared credentials file has no keys for AWS_PROFILE; add them, or unset it")
	}
	role := credentials.New(&credentials.IAM{Client: &http.Client{Timeout: checkTimeout, Transport: &http.Transport{
		Proxy: proxyForTLS, DisableKeepAlives: true,
	}}})
	if os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE")+os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "" {
		return role, nil // the role exists, so failing to reach its service is no mistake in the settings
	}
	if _, err := role.GetWithContext(nil); err != nil {
		return nil, fmt.Errorf("s3: found no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the instance a role (%v)", err)
	}
	return role, nil
}

// proxyForTLS keeps the plain requests for a machine's own credentials away from a proxy.
func proxyForTLS(r *http.Request) (*url.URL, error) {
	if r.URL.Scheme != "https" {
		return nil, nil
	}
	return http.ProxyFromEnvironment(r)
}

// check tries each operation, in a folder of its own because other nodes may start at the same time.
func (s *Store) check(ctx context.Context) (err error) {
	folder := "check/" + strings.ToLower(rand.Text())
	name, got := folder+"/0", make([]byte, len(folder)-1)
	if err := s.Put(ctx, name, []byte(folder)); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, s.Delete(ctx, []string{name})) }()
	err = s.Get(ctx, name, 1, got)
	if err != nil && !errors.Is(err, blob.ErrNotFound) {
		return err
	}
	listed := false
	for segment, err := range s.List(ctx, folder) {
		if err != nil {
			return err
		}
		listed = listed || segment.Name == name
	}
	if !listed || !bytes.Equal(got, []byte(folder[1:])) {
		return s.explain(ctx, "use", errors.New("an object that was just written is missing or differs; use a service with read-after-write consistency"))
	}
	return s.checkMissing(ctx, folder+"/1")
}

// checkMissing verifies that the service reports an object as missing. Each upload asks for its segments before it stores them.
func (s *Store) checkMissing(ctx context.Context, name string) error {
	err := s.Get(ctx, name, 0, make([]byte, 1))
	switch {
	case errors.Is(err, blob.ErrNotFound):
		return nil
	case errors.Is(err, ErrUnreachable), err != nil && ctx.Err() != nil:
		return err
	}
	return s.explain(ctx, "use", errors.New("the service does not answer NoSuchKey for a missing object, "+
		"so no upload would work; a proxy must pass on the body of a 404, and S3 answers 403 instead "+
		"unless the credentials have s3:ListBucket for the whole bucket, without a condition on the prefix"))
}
