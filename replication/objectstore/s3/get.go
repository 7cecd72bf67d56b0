package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

var errNoRanges = errors.New("the server cannot send the rest of the object from a given byte")

func (b *bucket) Get(ctx context.Context, key string) (io.ReadCloser, error) {
	if err := objectstore.CheckKey(key); err != nil {
		return nil, err
	}
	d := &download{bucket: b, ctx: ctx, key: key}
	if err := b.retry(ctx, attemptsMax, d.request); err != nil {
		return nil, b.fail(ctx, opRead, key, err)
	}
	return d, nil
}

func (b *bucket) GetRange(ctx context.Context, key string, at int64, n int) ([]byte, error) {
	if err := objectstore.CheckKey(key); err != nil {
		return nil, err
	}
	var o minio.GetObjectOptions
	if err := o.SetRange(at, at+int64(max(n, 1))-1); err != nil {
		return nil, err
	}
	var data []byte
	err := b.retry(ctx, attemptsMax, func() error {
		body, info, header, err := b.client.GetObject(ctx, b.name, b.prefix+key, o)
		if data = nil; responseOf(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			return nil
		}
		if err != nil {
			return err
		}
		defer body.Close()
		if at > 0 && !startsAt(header, at) {
			return errNoRanges
		}
		if data = bufpool.Get(n); info.Size >= 0 {
			data = data[:min(int64(n), info.Size)]
		}
		_, err = io.ReadFull(body, data)
		return err
	})
	return data, b.fail(ctx, opRead, key, err)
}

func startsAt(response http.Header, at int64) bool {
	return strings.HasPrefix(response.Get("Content-Range"), fmt.Sprintf("bytes %d-", at))
}

// download reads an object. If the response breaks off, it requests the rest of the same version.
type download struct {
	bucket *bucket
	ctx    context.Context
	key    string

	body   io.ReadCloser // nil between a failure and the next request
	etag   string
	size   int64 // -1 if the server has not said it
	offset int64
	err    error // the result of all further reads
}

func (d *download) request() error {
	var o minio.GetObjectOptions
	if d.offset > 0 {
		if o.SetMatchETag(d.etag) != nil || o.SetRange(d.offset, 0) != nil {
			return errNoRanges
		}
	}
	b := d.bucket
	body, info, header, err := b.client.GetObject(d.ctx, b.name, b.prefix+d.key, o)
	if err != nil {
		return err
	}
	if d.offset == 0 {
		d.etag, d.size = info.ETag, info.Size
	} else if info.ETag != d.etag || !startsAt(header, d.offset) {
		return errors.Join(errNoRanges, body.Close())
	}
	d.body = body
	return nil
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.err != nil {
		return 0, d.err
	}
	err = d.bucket.retry(d.ctx, attemptsMax, func() (err error) {
		n, err = d.readOnce(p)
		return err
	})
	if err != nil {
		d.err = d.bucket.fail(d.ctx, opRead, d.key, err)
	}
	return n, d.err
}

// readOnce fails only if it has read nothing. It records the end of the object in d.err.
func (d *download) readOnce(p []byte) (int, error) {
	if d.body == nil {
		if err := d.request(); err != nil {
			return 0, err
		}
	}
	n, err := d.body.Read(p)
	d.offset += int64(n)
	switch {
	case err == nil:
		return n, nil
	case d.offset == d.size, d.size < 0 && errors.Is(err, io.EOF):
		d.err = io.EOF
		return n, nil
	}
	_ = d.body.Close() // The connection has failed already.
	d.body = nil
	if n > 0 {
		return n, nil
	}
	// The error is not wrapped, because callers take an unexpected EOF for a truncated object.
	return 0, errors.New("the response broke off: " + err.Error())
}

func (d *download) Close() error {
	d.err = fs.ErrClosed
	if d.body == nil {
		return nil
	}
	return d.body.Close()
}
