package s3

import (
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"runtime"
	"slices"

	"github.com/minio/minio-go/v7"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// writerHeader holds a random ID of the PutIfAbsent call that has created an object. With it, a
// call whose response was lost can tell its own object from that of another process.
const writerHeader = "X-Amz-Meta-Chronos-Writer"

func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	if err := objectstore.CheckKey(key); err != nil {
		return err
	}
	sum := contentMD5(data)
	return b.fail(ctx, opWrite, key, b.retry(ctx, attemptsMax, func() error {
		return b.upload(ctx, key, data, sum, minio.PutObjectOptions{})
	}))
}

func (b *bucket) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if err := objectstore.CheckKey(key); err != nil {
		return err
	}
	sum, writer := contentMD5(data), rand.Text()
	o := minio.PutObjectOptions{UserMetadata: map[string]string{writerHeader: writer}}
	var op operation
	err := b.retry(ctx, attemptsMax, func() error {
		// Reading first also protects the object on a server that ignores or refuses the condition,
		// unless two processes write at the same moment.
		op = opRead
		if err := b.checkWriter(ctx, key, writer); responseOf(err).Code != minio.NoSuchKey {
			return err
		}
		op = opWrite
		err := b.uploadIfAbsent(ctx, key, data, sum, o)
		if responseOf(err).StatusCode != http.StatusPreconditionFailed {
			return err
		}
		// The object is this call's own if an earlier attempt has arrived late.
		if err := b.checkWriter(ctx, key, writer); responseOf(err).Code != minio.NoSuchKey {
			return err
		}
		return objectstore.ErrExists // It was another writer's, and has been deleted since.
	})
	if errors.Is(err, objectstore.ErrExists) {
		op = opWrite
	}
	return b.fail(ctx, op, key, err)
}

// uploadIfAbsent sends the condition, unless the server does not implement it.
func (b *bucket) uploadIfAbsent(
	ctx context.Context, key string, data []byte, sum string, o minio.PutObjectOptions,
) error {
	if b.isUnconditional.Load() {
		return b.upload(ctx, key, data, sum, o)
	}
	conditional := o
	conditional.SetMatchETagExcept("*")
	err := b.upload(ctx, key, data, sum, conditional)
	if !mayRefuseHeader(responseOf(err)) {
		return err
	}
	// Another header may be the cause, so only a success shows that it was the condition.
	if err = b.upload(ctx, key, data, sum, o); err == nil {
		b.isUnconditional.Store(true)
	}
	return err
}

// mayRefuseHeader reports whether a response can mean that the server does not know a header.
func mayRefuseHeader(r minio.ErrorResponse) bool {
	return r.StatusCode == http.StatusNotImplemented || r.Code == "NotImplemented" ||
		r.Code == "InvalidArgument"
}

// checkWriter returns nil if writer has created the object, and ErrExists if another has. It uses
// GET, because the response to a HEAD does not say why it has failed.
func (b *bucket) checkWriter(ctx context.Context, key, writer string) error {
	body, _, header, err := b.client.GetObject(ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
	if err != nil {
		return err
	}
	defer body.Close()
	if header.Get(writerHeader) != writer {
		return objectstore.ErrExists
	}
	return nil
}

// hashStepBytes takes about 0.1 ms.
const hashStepBytes = 64 << 10

// contentMD5 yields often. Otherwise a broker's parallel uploads would occupy all its threads for
// whole time slices, during which no commit begins.
func contentMD5(data []byte) string {
	sum := md5.New()
	for step := range slices.Chunk(data, hashStepBytes) {
		sum.Write(step)
		runtime.Gosched()
	}
	return base64.StdEncoding.EncodeToString(sum.Sum(nil))
}

// upload sends one PUT request.
func (b *bucket) upload(
	ctx context.Context, key string, data []byte, sum string, o minio.PutObjectOptions,
) error {
	body := &loan{data: data}
	defer body.revoke()
	o.DisableContentSha256, o.ServerSideEncryption = true, b.encryption
	size := int64(len(data))
	_, err := b.client.PutObject(ctx, b.name, b.prefix+key, io.NewSectionReader(body, 0, size), size,
		sum, "", o)
	return err
}

// loan gives a request access to the caller's buffer. After an early response, net/http may go on
// reading a request's body, when the caller is already using the buffer for something else.
type loan struct {
	mu   lockorder.Mutex[lockorder.Leaf]
	data []byte
}

func (l *loan) ReadAt(p []byte, off int64) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.data == nil {
		return 0, io.ErrClosedPipe
	}
	return copy(p, l.data[off:]), nil
}

func (l *loan) revoke() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.data = nil
}
