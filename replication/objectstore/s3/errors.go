package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	// attemptsMax and the backoff let a request outlast a failure of about a minute.
	attemptsMax = 12
	// openAttemptsMax is lower, because a first request that fails usually has a wrong setting.
	openAttemptsMax = 3
)

var backoff = task.NewBackoff(200*time.Millisecond, 15*time.Second)

// retry calls try until it succeeds, fails permanently, or has been called attempts times.
func (b *bucket) retry(ctx context.Context, attempts int, try func() error) error {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		err := b.renewing(try)
		if err == nil || attempt == attempts || !isTransient(err) {
			return err
		}
		b.pause(ctx, attempt)
	}
	return ctx.Err()
}

// renewing calls try, and once more with new credentials if the server has refused the cached ones.
// A session can end early, and the keys in a file can be replaced.
func (b *bucket) renewing(try func() error) error {
	err := try()
	switch responseOf(err).Code {
	case "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAccessKeyId",
		"SignatureDoesNotMatch":
		b.ring.isRefused.Store(true)
		b.keys.Expire()
		return try()
	}
	return err
}

// pause waits after the given number of consecutive failures, or until ctx is done.
func (b *bucket) pause(ctx context.Context, failures int) {
	delay := backoff.After(failures - 1)
	task.Sleep(b.clock, delay/2+rand.N(delay/2), ctx.Done())
}

// responseOf returns the server's error response. Its StatusCode is 0 if err is of another kind.
func responseOf(err error) minio.ErrorResponse {
	r, _ := errors.AsType[minio.ErrorResponse](err)
	return r
}

func isUntrusted(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}

// isTransient reports whether a request that has failed with err may succeed if it is repeated.
func isTransient(err error) bool {
	r := responseOf(err)
	switch r.Code {
	case "RequestTimeout", "SlowDown", "IncompleteBody", "BadDigest", "OperationAborted",
		"ConditionalRequestConflict", "TemporaryRedirect", "Throttling", "ThrottlingException",
		"KMS.ThrottlingException", "RequestLimitExceeded", "RequestThrottled":
		return true
	}
	switch r.StatusCode {
	case 0:
		return !isUntrusted(err) && !errors.Is(err, http.ErrSchemeMismatch) &&
			!errors.Is(err, objectstore.ErrExists) && !errors.Is(err, errNoRanges)
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return r.StatusCode >= http.StatusInternalServerError
}

// operation is a kind of request, with the IAM action that it needs.
type operation struct{ verb, action string }

var (
	opRead   = operation{"read", "s3:GetObject"}
	opWrite  = operation{"write", "s3:PutObject"}
	opDelete = operation{"delete", "s3:DeleteObject"}
	opList   = operation{"list", "s3:ListBucket"}
)

// fail returns the error of an operation on a key. It says what the user can do about it.
func (b *bucket) fail(ctx context.Context, op operation, key string, err error) error {
	switch r := responseOf(err); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		err = ctx.Err()
	case r.StatusCode != 0:
		err = b.explainResponse(op, r)
	case !errors.Is(err, objectstore.ErrExists) && !errors.Is(err, errCredentials):
		err = b.explainConnection(err)
	}
	return fmt.Errorf("%s s3://%s/%s%s: %w", op.verb, b.name, b.prefix, key, err)
}

func (b *bucket) explainResponse(op operation, r minio.ErrorResponse) error {
	switch r.Code {
	case "NoSuchKey":
		return objectstore.ErrNotFound
	case "NoSuchBucket":
		return fmt.Errorf("%s has no bucket %q; check the name, or create the bucket", b.endpoint, b.name)
	case "InvalidAccessKeyId":
		return fmt.Errorf("%w: %s does not know the access key from %s; check the key and the endpoint",
			objectstore.ErrDenied, b.endpoint, b.source)
	case "SignatureDoesNotMatch":
		return fmt.Errorf("%w: the secret key does not match the access key from %s",
			objectstore.ErrDenied, b.source)
	case "ExpiredToken", "InvalidToken", "TokenRefreshRequired":
		return fmt.Errorf("%w: the session token that goes with %s has expired or is invalid",
			objectstore.ErrDenied, b.source)
	case "InvalidObjectState":
		return fmt.Errorf("%w: %s has archived the object; restore it to a storage class that can be "+
			"read at once, and remove the rule that archives objects", objectstore.ErrDenied, b.endpoint)
	case "RequestTimeTooSkewed":
		return fmt.Errorf("this machine's clock is too far from that of %s; set the clock", b.endpoint)
	}
	// A response that is not from S3 has its HTTP status as the code, and a web page as the message.
	response := r.Code
	if !strings.Contains(r.Code, " ") {
		response = fmt.Sprintf("%d %s %.300q", r.StatusCode, r.Code, r.Message)
	}
	switch {
	case b.isWrongRegion(r):
		return fmt.Errorf("the bucket is in the region %s, not %s; use --s3-region %[1]s",
			r.Region, b.region)
	case r.StatusCode == http.StatusInsufficientStorage, strings.Contains(r.Code, "QuotaExceeded"):
		return fmt.Errorf("%w: %s returned %s", objectstore.ErrFull, b.endpoint, response)
	case isAboutKMS(r) && r.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%w: the credentials from %s need kms:GenerateDataKey and kms:Decrypt on the "+
			"KMS key; %s returned %s", objectstore.ErrDenied, b.source, b.endpoint, response)
	case isAboutKMS(r):
		return fmt.Errorf("%s returned %s; check --s3-sse and --s3-sse-kms-key, and that the KMS key "+
			"is enabled and in the bucket's region", b.endpoint, response)
	case demandsVirtualStyle(r) && b.lookup != minio.BucketLookupDNS:
		return fmt.Errorf("%s returned %s; use --s3-addressing virtual", b.endpoint, response)
	case r.StatusCode == http.StatusForbidden && !isAboutPermissions(r):
		return fmt.Errorf("%w: %s returned %s", objectstore.ErrDenied, b.endpoint, response)
	case r.StatusCode == http.StatusForbidden && op == opWrite:
		return fmt.Errorf("%w: either the credentials from %s need the permission %s, or %s; %s "+
			"returned %s", objectstore.ErrDenied, b.source, op.action, b.encryption.policyAdvice(),
			b.endpoint, response)
	case r.StatusCode == http.StatusForbidden, r.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("%w: the credentials from %s need the permission %s; %s returned %s",
			objectstore.ErrDenied, b.source, op.action, b.endpoint, response)
	case r.StatusCode == http.StatusPreconditionFailed:
		return errors.New("the object was replaced while it was being read")
	case r.StatusCode == http.StatusNotImplemented && op == opWrite && b.encryption.algorithm != "":
		return fmt.Errorf("%s returned %s; it may not support --s3-sse %s", b.endpoint, response,
			b.encryption.algorithm)
	case b.endpoint.Scheme == "http" && strings.Contains(r.Message, "HTTPS"):
		return fmt.Errorf("the server expects TLS; use the endpoint https://%s", b.endpoint.Host)
	case r.Code == "AuthorizationHeaderMalformed", r.Code == "PermanentRedirect",
		r.Code == "IllegalLocationConstraintException":
		return fmt.Errorf("%s returned %s; check --s3-region, which is %s",
			b.endpoint, response, b.region)
	}
	return fmt.Errorf("%s returned %s", b.endpoint, response)
}

// isAboutPermissions is false for the other causes of a 403, such as a suspended account.
func isAboutPermissions(r minio.ErrorResponse) bool {
	return r.Code == "AccessDenied" || r.Code == "Forbidden"
}

// demandsVirtualStyle reports whether a server has refused the bucket's name in the path.
func demandsVirtualStyle(r minio.ErrorResponse) bool {
	return r.Code == "PathStyleDomainForbidden" || r.Code == "VirtualHostDomainRequired" ||
		strings.Contains(strings.ToLower(r.Message), "virtual host")
}

// isWrongRegion reports whether the server has refused a request and named another region.
func (b *bucket) isWrongRegion(r minio.ErrorResponse) bool {
	return r.Region != "" && r.Region != b.region && r.StatusCode < http.StatusInternalServerError
}

func (b *bucket) explainConnection(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // The caller names the object.
	}
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("the server does not use TLS; use the endpoint http://%s", b.endpoint.Host)
	case isUntrusted(err):
		return fmt.Errorf("%s: %w; for a private certificate authority, set AWS_CA_BUNDLE to its "+
			"PEM file", b.endpoint, err)
	case errors.Is(err, errNotS3), errors.Is(err, errNoRanges), responseOf(err).Code != "":
		return fmt.Errorf("%s: %w", b.endpoint, err)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok && b.lookup == minio.BucketLookupDNS {
		return fmt.Errorf("cannot reach %s: %w; if the server has no host name for each bucket, use "+
			"--s3-addressing path", b.endpoint, err)
	}
	if op, ok := errors.AsType[*net.OpError](err); b.endpoint.Scheme == "http" &&
		(!ok || op.Op != "dial") {
		// Some TLS servers just close a connection that does not begin with a handshake.
		return fmt.Errorf("cannot reach %s: %w; if the server expects TLS, use the endpoint https://%s",
			b.endpoint, err, b.endpoint.Host)
	}
	return fmt.Errorf("cannot reach %s: %w; check the endpoint and the network", b.endpoint, err)
}
