package inspect

import (
	"errors"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// partitionDepthMax is how far below a data directory's topics a file is: in a staging log.
const partitionDepthMax = 3

// IsDeleted says whether a folder of a partition, or a file in it, is gone, or may be half gone,
// because its topic was deleted: a large one takes a while to remove. So does the own log of a
// member that was renewed.
func IsDeleted(fsys vfs.FS, path string) bool {
	if fsys.PathBase(fsys.PathDir(path)) == datadir.Groups {
		_, err := fsys.Stat(path)
		return errors.Is(err, fs.ErrNotExist)
	}
	for range partitionDepthMax {
		if fsys.PathBase(fsys.PathDir(path)) == datadir.Topics {
			return isFolderDeleted(fsys, path)
		}
		path = fsys.PathDir(path)
	}
	return false
}

func isFolderDeleted(fsys vfs.FS, dir string) bool {
	// The metadata first: it names a deleted topic until nothing of it is left.
	named, err := namedFolders(fsys, fsys.PathDir(fsys.PathDir(dir)))
	if err != nil {
		return false
	}
	folder := fsys.PathBase(dir)
	if named.isDeleted(folder) {
		return true
	}
	_, isNamed := named.partitions[folder]
	_, err = fsys.Stat(dir)
	return errors.Is(err, fs.ErrNotExist) && !isNamed
}

// findingsHeldMax bounds the findings of a folder that are held back at a time.
const findingsHeldMax = 256

// folderFindings holds what was found in a folder until it is known that a deletion of the topic is
// not the reason.
type folderFindings struct {
	v      *dirVerification
	dir    string
	held   []log.Finding
	void   bool // the topic was deleted meanwhile
	damage int  // of those that were reported, all but remarks
}

func (ff *folderFindings) add(f log.Finding) {
	if ff.void {
		return
	}
	ff.held = append(ff.held, f)
	if len(ff.held) == findingsHeldMax {
		ff.report()
	}
}

// report passes on what is held back, if it means something.
func (ff *folderFindings) report() {
	if len(ff.held) > 0 && IsDeleted(ff.v.o.FS, ff.dir) {
		ff.void = true
	}
	for _, f := range ff.held {
		if ff.void {
			break
		}
		if f.Grade != log.GradeRemark {
			ff.damage++
		}
		ff.v.report(f)
	}
	ff.held = ff.held[:0]
}
