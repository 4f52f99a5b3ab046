package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sotto-relay/sotto/blob"
)

// ErrUnreachable is wrapped in an error that may pass without a change of settings: the service does not
// answer, is overloaded, or reports a failure of its own.
var ErrUnreachable = errors.New("the service is unreachable or failing")

var errNoAnswer = fmt.Errorf("%w (no answer in time); check that it is running, and the endpoint", ErrUnreachable)

// explain adds the bucket and a remedy to err, which may be nil. verb says what could not be done to the bucket.
func (s *Store) explain(ctx context.Context, verb string, err error) error {
	if err == nil {
		return nil
	}
	if context.Cause(ctx) == errNoAnswer {
		err = errNoAnswer
	} else {
		err = cmp.Or(ctx.Err(), diagnose(err))
	}
	return fmt.Errorf("s3: cannot %s bucket %s at %s: %w", verb, s.bucket, s.client.EndpointURL(), err)
}

// diagnose does not wrap err, because a response that was cut off must not look like a short segment.
func diagnose(err error) error {
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		return diagnoseResponse(response)
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, network := errors.AsType[net.Error](err)
	switch {
	case untrusted:
		return fmt.Errorf("%v; check the endpoint, or name its certificate authority in SSL_CERT_FILE", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("the service does not use TLS; begin the endpoint with http://")
	case network, errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w (%v); check that it is running, and the endpoint", ErrUnreachable, err)
	}
	return errors.New(err.Error())
}

// isPlain404 reports whether a 404 response lacks S3's error document, as when it comes from a proxy that has no
// route. For these responses, minio makes up the code NoSuchKey or NoSuchBucket.
func isPlain404(r minio.ErrorResponse) bool {
	return r.StatusCode == http.StatusNotFound && r.XMLName.Local == ""
}

func diagnoseResponse(r minio.ErrorResponse) error {
	answer := fmt.Sprintf("%.200q", r.Code+": "+r.Message)
	remedy := "check that the endpoint is that of an S3 service"
	switch {
	case isPlain404(r):
		return errors.New("the answer is a 404 that is not from S3; check the endpoint, and any proxy in front of the service")
	case r.StatusCode == http.StatusInsufficientStorage, strings.HasSuffix(r.Code, "QuotaExceeded"):
		return fmt.Errorf("%w (%s); raise the bucket's quota, or free some space", blob.ErrFull, answer)
	case r.StatusCode >= 500 && r.StatusCode != http.StatusNotImplemented, r.StatusCode == http.StatusTooManyRequests,
		r.Code == "RequestTimeout", r.Code == "InternalError", r.Code == "SlowDown":
		return fmt.Errorf("%w (%s); check its status", ErrUnreachable, answer)
	case r.Code == minio.NoSuchBucket:
		remedy = "create the bucket, or check its name and the endpoint"
	case r.Code == "InvalidAccessKeyId", r.Code == "SignatureDoesNotMatch", r.Code == "InvalidToken", r.Code == "ExpiredToken":
		remedy = "check the credentials, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	case r.Code == "RequestTimeTooSkewed":
		remedy = "check the system clock"
	case r.Code == minio.AccessDenied:
		remedy = "allow these credentials s3:PutObject, s3:GetObject, s3:DeleteObject and s3:ListBucket"
	case r.Code == minio.AuthorizationHeaderMalformed, r.Code == minio.InvalidRegion, r.StatusCode == http.StatusMovedPermanently:
		remedy = "name the bucket's region with ?region= or AWS_REGION"
	}
	return fmt.Errorf("the service answered %s; %s", answer, remedy)
}
