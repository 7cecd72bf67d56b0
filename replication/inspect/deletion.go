package inspect

import (
	"errors"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// partitionDepthMax is the depth of a staging log's files below the topics directory.
const partitionDepthMax = 3

// IsDeleted reports whether a path is partly or entirely gone for a legitimate reason: its topic
// was deleted, its replica has moved away, or it is the Raft log of a replica that was rebuilt.
// Removing a large directory takes a while.
func IsDeleted(fsys vfs.FS, path string) bool {
	if fsys.PathBase(fsys.PathDir(path)) == datadir.Groups {
		if _, err := fsys.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return true
		}
		expected, err := expectedLayout(fsys, fsys.PathDir(fsys.PathDir(path)))
		return err == nil && expected.left[datadir.WithoutIncarnation(fsys.PathBase(path))]
	}
	for range partitionDepthMax {
		if fsys.PathBase(fsys.PathDir(path)) == datadir.Topics {
			return isDirDeleted(fsys, path)
		}
		path = fsys.PathDir(path)
	}
	return false
}

func isDirDeleted(fsys vfs.FS, dir string) bool {
	// Read the metadata first. It lists a deleted topic until all its files are gone.
	expected, err := expectedLayout(fsys, fsys.PathDir(fsys.PathDir(dir)))
	if err != nil {
		return false
	}
	subdir := fsys.PathBase(dir)
	if expected.isDeleted(subdir) {
		return true
	}
	_, isNamed := expected.partitions[subdir]
	_, err = fsys.Stat(dir)
	return errors.Is(err, fs.ErrNotExist) && !isNamed
}

// findingsHeldMax bounds the buffered findings of one directory.
const findingsHeldMax = 256

// dirFindings buffers the findings in a directory, until it is known that a topic deletion did not
// cause them.
type dirFindings struct {
	v         *dirVerification
	dir       string
	held      []log.Finding
	isDeleted bool // the topic was deleted during the verification
	problems  int  // the reported findings that are not merely informational
}

func (ff *dirFindings) add(f log.Finding) {
	if ff.isDeleted {
		return
	}
	ff.held = append(ff.held, f)
	if len(ff.held) == findingsHeldMax {
		ff.report()
	}
}

// report passes on the buffered findings, unless the topic has been deleted.
func (ff *dirFindings) report() {
	if len(ff.held) > 0 && IsDeleted(ff.v.o.FS, ff.dir) {
		ff.isDeleted = true
	}
	for _, f := range ff.held {
		if ff.isDeleted {
			break
		}
		if f.Severity != log.SeverityInfo {
			ff.problems++
		}
		ff.v.report(f)
	}
	ff.held = ff.held[:0]
}
