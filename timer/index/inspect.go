package index

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// Inspect verifies the checksums in all index files and calls onCorrupt for each file that is
// corrupt, or has ErrUnfinished. It writes nothing, and skips files that a running server deletes
// meanwhile.
func Inspect(fsys vfs.FS, dir string, onCorrupt func(file string, err error)) error {
	names, err := fsys.List(dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	inUse := sync.OnceValue(func() map[string]bool { return filesInUse(fsys, dir) })
	for _, name := range names {
		path := fsys.PathJoin(dir, name)
		switch {
		case strings.HasSuffix(name, ".sst"):
			err = inspectTable(fsys, path)
		case strings.HasPrefix(name, "MANIFEST-"):
			err = inspectManifest(fsys, path)
		case name == rebuildFile:
			err = errors.New("a read found corruption; the next start rebuilds the index")
		default:
			continue
		}
		switch {
		case err == nil, errors.Is(err, fs.ErrNotExist):
		case errors.Is(err, record.ErrUnexpectedEOF):
			onCorrupt(path, fmt.Errorf("%w: a record is torn or corrupt, so the next start "+
				"rebuilds the index from the logs", ErrUnfinished))
		case name != rebuildFile && inUse() != nil && !inUse()[name]:
			onCorrupt(path, fmt.Errorf("%w, and the index does not use it", ErrUnfinished))
		default:
			onCorrupt(path, fmt.Errorf("%w; a corrupt index is rebuilt from the logs", err))
		}
	}
	return nil
}

// inspectTable reads every block of one table.
func inspectTable(fsys vfs.FS, path string) (err error) {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	var o pebble.Options
	o.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), readable, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	return r.ValidateBlockChecksums()
}

// inspectManifest reads every record of a manifest.
func inspectManifest(fsys vfs.FS, path string) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	r := record.NewReader(f, 0)
	for {
		one, err := r.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, one)
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return err
		}
	}
}
