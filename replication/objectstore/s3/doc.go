// Package s3 is an objectstore.Store in a bucket of Amazon S3 or of compatible storage.
//
// It relies on this behavior of S3:
//
//   - Reads and lists see every finished write and deletion.
//   - One PUT stores up to 5 GB, whole or not at all. No object of ours is that large, so there are
//     no multipart uploads, and an interrupted upload leaves no hidden parts.
//   - The server refuses an upload that does not match its Content-MD5. Buckets with Object Lock
//     require a checksum, and compatible servers know this one best. The signature covers the
//     header, so the body is not hashed a second time for it.
//   - A PUT with If-None-Match: * fails with 412 if the object exists. It fails with 409 if another
//     change of the object is in progress, and must then be repeated. Other servers ignore the
//     condition, or refuse it with 501. The read before each such PUT then has to suffice.
//   - A request that fails with 500 may have taken effect. It must be repeated, and so must one
//     that fails with 503 SlowDown, after a growing delay.
//   - A response with the status 200 may hold an error, which counts as a 500.
//   - ListObjectsV2 returns at most 1,000 keys a page, in ascending order. A page without keys need
//     not be the last.
//   - Each object is deleted by its own request, so there are no partial failures.
//   - Without s3:ListBucket, reading a missing object fails with 403 instead of 404. Open lists the
//     bucket, so it finds that this permission is missing.
//
// Amazon's SDK reads the profile and finds the credentials, but its S3 client is not linked.
//
// minio-go signs and sends the requests. This package retries them itself, because the library
// does not retry a 409 or a response that breaks off.
package s3
