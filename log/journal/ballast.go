package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// ballastName is the name of the ballast file.
const ballastName = "ballast"

// ballast is a file that holds disk space for acknowledged data that is not yet in its segment. On
// a file system that cannot reserve space, the disk may be full at write-back, or at the next
// startup, which must write that data first. Deleting the ballast then frees the space.
type ballast struct {
	lockorder.Mutex[lockorder.Files]
	needed bool // the file system cannot reserve space
	exists bool
}

func (o *Options) ballastPath() string { return o.FS.PathJoin(o.Dir, ballastName) }

// openBallast determines whether a ballast is needed. It deletes an existing one, because recovery
// may need the space.
func (j *Journal) openBallast() error {
	err := j.o.FS.Remove(j.o.ballastPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	reserves, err := j.o.FS.Reserves(j.o.Dir)
	if err != nil {
		return err
	}
	j.ballast.needed = !reserves
	return nil
}

// WantsBallast reports whether the file system cannot reserve space.
func (j *Journal) WantsBallast() bool {
	j.ballast.Lock()
	defer j.ballast.Unlock()
	return j.ballast.needed
}

// KeepBallast creates a ballast file of the given size, unless one exists or the file system can
// reserve space. It returns false if the file cannot be created now.
func (j *Journal) KeepBallast(bytes int64) bool {
	b := &j.ballast
	b.Lock()
	defer b.Unlock()
	if !b.needed || b.exists {
		return true
	}
	// Check the free space first, because filling the disk would make other writes fail.
	if usage, err := j.o.FS.GetDiskUsage(j.o.Dir); err == nil && int64(usage.AvailBytes) < 2*bytes {
		return false
	}
	if err := j.makeBallast(bytes); err != nil {
		j.o.Logger.Warn("cannot create the ballast file", zap.Error(err))
		return false
	}
	j.o.Logger.Warn(
		"the file system cannot reserve space; created a ballast file to free when the disk is full",
		zap.String("file", j.o.ballastPath()), zap.Int64("bytes", bytes))
	b.exists = true
	return true
}

// makeBallast writes the file. The content is random, so that the file system cannot compress it.
func (j *Journal) makeBallast(bytes int64) error {
	path := j.o.ballastPath()
	f, err := j.o.FS.OpenLog(path)
	if err != nil {
		return err
	}
	var seed [32]byte
	random := rand.NewChaCha8(seed)
	chunk := vfs.AlignedBuffer(len(zeros))
	for pos := int64(0); pos < bytes && err == nil; pos += int64(len(chunk)) {
		_, _ = random.Read(chunk) // It cannot fail.
		err = f.WriteDirect(chunk, pos)
	}
	if err == nil {
		err = f.SyncData()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", path, err), j.o.FS.Remove(path))
	}
	return nil
}

// DropBallast deletes the ballast file, and reports whether that freed space.
func (j *Journal) DropBallast() bool {
	b := &j.ballast
	b.Lock()
	defer b.Unlock()
	if !b.exists {
		return false
	}
	if err := j.o.FS.Remove(j.o.ballastPath()); err != nil {
		j.o.Logger.Warn("cannot remove the ballast file; delete it to free disk space",
			zap.String("file", j.o.ballastPath()), zap.Error(err))
		return false
	}
	b.exists = false
	return true
}
