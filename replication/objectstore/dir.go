package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// dir is a Store in which each object is a file, and its key is the path below the root.
type dir struct {
	fs   vfs.FS
	root string

	durable struct {
		lockorder.Mutex[lockorder.Leaf]
		dirs map[string]bool // directories that are known to survive a power failure
	}
}

// NewDir returns the store in the directory at path. The first Put creates the directory, and until
// then the store is empty. Only the owner can read what the store creates. Several processes may
// use one directory at the same time, also over NFS.
func NewDir(fs vfs.FS, path string) Store {
	d := &dir{fs: fs, root: filepath.Clean(path)}
	d.durable.dirs = map[string]bool{}
	return d
}

func (d *dir) String() string { return d.root }

// FreeBytes implements Limited. The root need not exist yet.
func (d *dir) FreeBytes() (free int64, ok bool) {
	at := d.root
	usage, err := d.fs.GetDiskUsage(at)
	for errors.Is(err, fs.ErrNotExist) && at != filepath.Dir(at) {
		at = filepath.Dir(at)
		usage, err = d.fs.GetDiskUsage(at)
	}
	// Some network file systems report no size at all.
	return int64(min(usage.AvailBytes, math.MaxInt64)), err == nil && usage.TotalBytes > 0
}

// do runs an operation on the file of an object, and describes its failure.
func (d *dir) do(ctx context.Context, verb, key string, op func(file string) error) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	file := filepath.Join(d.root, key)
	err := ctx.Err()
	if err == nil {
		err = op(file)
	}
	if err != nil {
		return fileError(verb, file, err)
	}
	return nil
}

// fileError names the file, and adds ErrFull or ErrDenied where one applies.
func fileError(verb, file string, err error) error {
	switch {
	case vfs.IsNoSpace(err):
		if inner, ok := errors.AsType[*fs.PathError](err); ok {
			err = inner.Err // Its path is that of the temporary file.
		}
		return fmt.Errorf("%s %s: %w (%w)", verb, file, ErrFull, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EROFS):
		return fmt.Errorf("%s %s: %w: %w", verb, file, ErrDenied, err)
	}
	return fmt.Errorf("%s %s: %w", verb, file, err)
}

func (d *dir) Get(ctx context.Context, key string) (io.ReadCloser, error) {
	var object io.ReadCloser
	err := d.do(ctx, "read", key, func(file string) error {
		f, err := d.fs.Open(file)
		if errors.Is(err, fs.ErrNotExist) {
			return ErrNotFound
		}
		object = f
		return err
	})
	return object, err
}

func (d *dir) GetRange(ctx context.Context, key string, at int64, n int) ([]byte, error) {
	object, err := d.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	defer object.Close()
	data := bufpool.Get(n)
	if n, err = object.(io.ReaderAt).ReadAt(data, at); err != nil && !errors.Is(err, io.EOF) {
		return nil, fileError("read", filepath.Join(d.root, key), err)
	}
	return data[:n], nil
}

func (d *dir) Delete(ctx context.Context, key string) error {
	return d.do(ctx, "delete", key, func(file string) error {
		err := d.fs.Remove(file)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			// A missing file needs the sync too: a killed process may have removed it.
			err = d.syncDir(filepath.Dir(file))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func (d *dir) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		if err := CheckPrefix(prefix); err != nil {
			yield(Object{}, err)
			return
		}
		if _, err := d.walk(ctx, prefix, yield); err != nil {
			yield(Object{}, fileError("list", filepath.Join(d.root, prefix), err))
		}
	}
}

// walk yields the files below prefix, and reports whether the caller wants more. The operating
// system's limits on paths and symbolic links bound its depth.
func (d *dir) walk(
	ctx context.Context, prefix string, yield func(Object, error) bool,
) (more bool, err error) {
	names, err := d.fs.List(filepath.Join(d.root, prefix))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	slices.Sort(names)
	for _, name := range names {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		key := prefix + name
		// The root of a file system has a lost+found that only the superuser can read.
		if key == guardName || key == "lost+found" || CheckKey(key) != nil {
			continue
		}
		info, err := d.fs.Stat(filepath.Join(d.root, key))
		switch {
		case errors.Is(err, fs.ErrNotExist): // It was deleted or renamed meanwhile.
		case err != nil:
			return false, err
		case info.IsDir():
			if more, err := d.walk(ctx, key+"/", yield); !more {
				return false, err
			}
		case !yield(Object{Key: key, Bytes: info.Size(), Modified: info.ModTime()}, nil):
			return false, nil
		}
	}
	return true, nil
}
