package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// ballastName is a file that only takes space.
const ballastName = "ballast"

// ballast is space that is kept for what was acknowledged and is not in its segment yet. A file
// system that reserves nothing may have no room for it when the time comes, nor at the next
// start, which has to write it before anything else. Then the ballast goes.
type ballast struct {
	lockorder.Mutex[lockorder.Files]
	wanted bool // the file system reserves nothing
	there  bool
}

func (o *Options) ballastPath() string { return o.FS.PathJoin(o.Dir, ballastName) }

// openBallast finds out whether there must be a ballast, and drops the one that there is: what a
// start has to write needs the room.
func (j *Journal) openBallast() error {
	err := j.o.FS.Remove(j.o.ballastPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	reserves, err := j.o.FS.Reserves(j.o.Dir)
	if err != nil {
		return err
	}
	j.ballast.wanted = !reserves
	return nil
}

// WantsBallast reports whether the file system cannot reserve space.
func (j *Journal) WantsBallast() bool {
	j.ballast.Lock()
	defer j.ballast.Unlock()
	return j.ballast.wanted
}

// KeepBallast makes sure that the disk has so many bytes for when it is full: by a file of that
// size, where the file system cannot reserve space. It is false if there is no room for it now.
func (j *Journal) KeepBallast(bytes int64) bool {
	b := &j.ballast
	b.Lock()
	defer b.Unlock()
	if !b.wanted || b.there {
		return true
	}
	// To fill the disk in order to find out that it is full would take from others what they need.
	if usage, err := j.o.FS.GetDiskUsage(j.o.Dir); err == nil && int64(usage.AvailBytes) < 2*bytes {
		return false
	}
	if err := j.makeBallast(bytes); err != nil {
		j.o.Logger.Warn("no ballast could be made", zap.Error(err))
		return false
	}
	j.o.Logger.Warn("the file system does not reserve space: a file keeps some for a full disk",
		zap.String("file", j.o.ballastPath()), zap.Int64("bytes", bytes))
	b.there = true
	return true
}

// makeBallast writes the file. Its bytes are random, or a file system that compresses would keep
// less.
func (j *Journal) makeBallast(bytes int64) error {
	path := j.o.ballastPath()
	f, err := j.o.FS.OpenLog(path)
	if err != nil {
		return err
	}
	var seed [32]byte
	random := rand.NewChaCha8(seed)
	piece := vfs.AlignedBuffer(len(zeros))
	for pos := int64(0); pos < bytes && err == nil; pos += int64(len(piece)) {
		_, _ = random.Read(piece) // It cannot fail.
		err = f.WriteDirect(piece, pos)
	}
	if err == nil {
		err = f.SyncData()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", path, err), j.o.FS.Remove(path))
	}
	return nil
}

// DropBallast gives the space back that KeepBallast has kept. It is false if there was none.
func (j *Journal) DropBallast() bool {
	b := &j.ballast
	b.Lock()
	defer b.Unlock()
	if !b.there {
		return false
	}
	if err := j.o.FS.Remove(j.o.ballastPath()); err != nil {
		j.o.Logger.Warn("the ballast could not be removed; delete the file to make room",
			zap.String("file", j.o.ballastPath()), zap.Error(err))
		return false
	}
	b.there = false
	return true
}
