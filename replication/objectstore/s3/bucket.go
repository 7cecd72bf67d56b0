package s3

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// Options say where a store is. The credentials are not options: Open finds them as Amazon's tools
// do, in the environment, in the AWS profile, or as the role of the pod, container or instance.
type Options struct {
	// Bucket must exist.
	Bucket string
	// Prefix is the store's directory in the bucket, without a slash at either end. It may be empty.
	Prefix string
	// Endpoint is the server's URL. The default is from the environment or profile, or else Amazon.
	Endpoint string
	// Region must be the bucket's region. If it is empty, Open detects the region.
	Region string
	// Addressing is one of AddressingStyles. The default is "auto".
	Addressing string
	// Encryption is empty or one of Encryptions, and KMSKey the optional key of those with KMS.
	Encryption, KMSKey string
	// FS must be the system's, because Amazon's SDK also reads the profile and the CA bundle.
	FS vfs.FS
	// Clock times the retries and the stalled requests.
	Clock clock.Clock

	metadataTimeout time.Duration // replaces the constant in tests
}

// Check refuses malformed options. It reads neither the environment nor the network.
func (o Options) Check() error {
	if err := s3utils.CheckValidBucketName(o.Bucket); err != nil {
		return fmt.Errorf("%q is not the name of a bucket: %w", o.Bucket, err)
	}
	endpoint, err := parseEndpoint(cmp.Or(strings.TrimSpace(o.Endpoint), amazonEndpoint))
	if err == nil {
		_, err = lookupOf(o.Addressing, endpoint)
	}
	if err == nil {
		_, err = newServerEncryption(o.Encryption, o.KMSKey)
	}
	return err
}

// bucket implements objectstore.Store. Only isUnconditional changes after Open.
type bucket struct {
	client     *minio.Core
	keys       *credentials.Credentials
	ring       *keyring // behind keys
	clock      clock.Clock
	endpoint   *url.URL
	region     string
	source     string // where the credentials come from
	name       string
	prefix     string // empty, or ends with a slash
	lookup     minio.BucketLookupType
	encryption serverEncryption
	// isUnconditional is set once the server has refused If-None-Match as not implemented.
	isUnconditional atomic.Bool
}

// Open returns the store in a bucket. It lists the bucket, and so finds wrong settings and
// credentials before anything is changed.
func Open(ctx context.Context, o Options) (objectstore.Store, error) {
	b := &bucket{clock: o.Clock, name: o.Bucket}
	if o.Prefix != "" {
		b.prefix = o.Prefix + "/"
	}
	if err := objectstore.CheckPrefix(b.prefix); err != nil {
		return nil, err
	}
	if err := o.Check(); err != nil {
		return nil, err
	}
	s, err := loadSettings(ctx, o)
	if err != nil {
		return nil, err
	}
	b.encryption, err = newServerEncryption(o.Encryption, o.KMSKey)
	if err != nil {
		return nil, err
	}
	ring, transport := &keyring{options: o}, watchdog{newTransport(s.roots), o.Clock}
	b.ring, b.keys = ring, credentials.New(ring)
	if _, err := b.keys.GetWithContext(&credentials.CredContext{Context: ctx}); err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	b.endpoint, b.region, b.source = s.endpoint, s.region, ring.source
	b.lookup = s.lookup
	err = b.connect(ctx, transport)
	if r := responseOf(err); o.Region == "" && b.isWrongRegion(r) {
		// The refusal names the region, so s3:GetBucketLocation is not needed.
		b.region = r.Region
		err = b.connect(ctx, transport)
	}
	if err != nil {
		return nil, b.fail(ctx, opList, "", err)
	}
	return b, nil
}

// connect creates the client for b.region, and lists one object with it.
func (b *bucket) connect(ctx context.Context, transport http.RoundTripper) (err error) {
	b.client, err = minio.NewCore(b.endpoint.Host, &minio.Options{
		Creds: b.keys, Secure: b.endpoint.Scheme == "https", Transport: transport, Region: b.region,
		BucketLookup: b.lookup, MaxRetries: 1,
	})
	if err != nil {
		return err
	}
	b.client.SetS3EnableDualstack(false) // Firewalls expect the host names that Amazon's tools use.
	return b.retry(ctx, openAttemptsMax, func() error {
		for info := range b.listAfter(ctx, b.prefix, "", 1) {
			return info.Err
		}
		return ctx.Err()
	})
}

func (b *bucket) String() string { return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/") }

// listAfter lists the names above after. A pageKeys of 0 leaves the page size to the server. The
// sequence ends without an error if ctx is done.
func (b *bucket) listAfter(
	ctx context.Context, prefix, after string, pageKeys int,
) iter.Seq[minio.ObjectInfo] {
	return b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{
		Prefix: prefix, StartAfter: after, MaxKeys: pageKeys, Recursive: true, FetchOwner: new(false),
	})
}

func (b *bucket) List(ctx context.Context, prefix string) iter.Seq2[objectstore.Object, error] {
	return func(yield func(objectstore.Object, error) bool) {
		err := objectstore.CheckPrefix(prefix)
		if err == nil {
			err = b.fail(ctx, opList, prefix, b.list(ctx, prefix, yield))
		}
		if err != nil {
			yield(objectstore.Object{}, err)
		}
	}
}

// list yields objects. After a transient failure it continues behind the last one.
func (b *bucket) list(
	ctx context.Context, prefix string, yield func(objectstore.Object, error) bool,
) error {
	after, failures := "", 1
	rest := func() error {
		for info := range b.listAfter(ctx, b.prefix+prefix, after, 0) {
			if info.Err != nil {
				return info.Err
			}
			after, failures = info.Key, 1
			key := strings.TrimPrefix(info.Key, b.prefix)
			if objectstore.CheckKey(key) != nil {
				continue // Web consoles create folders as objects whose names end with a slash.
			}
			if !yield(objectstore.Object{Key: key, Bytes: info.Size, Modified: info.LastModified}, nil) {
				return nil
			}
		}
		return ctx.Err()
	}
	for ; ; failures++ {
		err := b.renewing(rest)
		if err == nil || ctx.Err() != nil || failures == attemptsMax || !isTransient(err) {
			return err
		}
		b.pause(ctx, failures)
	}
}

func (b *bucket) Delete(ctx context.Context, key string) error {
	if err := objectstore.CheckKey(key); err != nil {
		return err
	}
	return b.fail(ctx, opDelete, key, b.retry(ctx, attemptsMax, func() error {
		err := b.client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
		// Amazon always returns 204, but some compatible servers return 200 or 404.
		if r := responseOf(err); r.Code == minio.NoSuchKey || r.StatusCode == http.StatusOK {
			return nil
		}
		return err
	}))
}
