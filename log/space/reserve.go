package space

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"sync/atomic"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// FileName is the name of the reserve's file in the data directory. Its content has no meaning, and
// it may be deleted while no server runs.
const FileName = "reserve"

const (
	// The file changes by multiples of stepBytesMin, and grows by at most stepBytesMax at a time.
	stepBytesMin, stepBytesMax = vfs.DirectAlign, 4 << 20
	// slackBytes is freed in addition to a write's own size, for the file system's metadata. The file
	// leaves as much free when it grows.
	slackBytes = 16 << 10
	// creditBytesMax is the most that is preallocated without a measurement. Other programs write too.
	creditBytesMax = 4 << 20
	// aheadBytesLow is the most that is preallocated in advance on a Low disk.
	aheadBytesLow = 32 << 10
	// drawsMax bounds the draws for one write. Others may take the freed space first.
	drawsMax = 6
)

// Options configure a Reserve.
type Options struct {
	FS  vfs.FS
	Dir string // the data directory
	// Bytes is a fixed size for the reserve. The default, 0, derives the size from the disk and the
	// node's data.
	Bytes int64
	// ShareOf returns the share of the reserve that the writes to a file may use.
	ShareOf func(path string, category pebblevfs.DiskWriteCategory) Share
	// OnChange is called after the level has changed. It must not block.
	OnChange func()
	Logger   *zap.Logger
}

// Reserve holds disk space in a file, and gives it to the writes that find the disk full. Its
// methods are safe for concurrent use. A nil Reserve holds nothing, and its level is always Ample.
//
// The file is never needed after a crash, so Reserve syncs it only to make a file system that
// cannot preallocate assign its blocks.
type Reserve struct {
	o              Options
	canPreallocate bool
	usage          atomic.Pointer[Usage] // a copy of mu.usage, for readers that must not wait
	// credit is how many bytes may be preallocated before the free space must be measured again.
	credit atomic.Int64

	mu struct {
		lockorder.Mutex[lockorder.DiskReserve]
		file      vfs.LogFile // nil until the file exists
		usage     Usage
		stored    int64
		isStarted bool // Keep has been called, and Close has not
	}
}

// Open opens the reserve of a data directory. It takes no new space before the first Keep, so that
// a start that is refused leaves the directory as it was.
func Open(o Options) (*Reserve, error) {
	r := &Reserve{o: o}
	r.usage.Store(&Usage{})
	var err error
	r.canPreallocate, err = o.FS.Reserves(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("open the disk reserve: %w", err)
	}
	info, err := o.FS.Stat(r.path())
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		r.mu.file, err = o.FS.OpenLog(r.path())
	}
	if err != nil {
		return nil, fmt.Errorf("open the disk reserve: %w", err)
	}
	held := info.Size() &^ (stepBytesMin - 1)
	r.mu.usage = Usage{Size: held, Held: held}
	if held > 0 {
		// A copy of the directory may have a sparse file. Some full file systems refuse the call even
		// if the file has all its blocks, so a failure proves nothing.
		_ = r.mu.file.Allocate(0, held)
	}
	return r, nil
}

func (r *Reserve) path() string { return r.o.FS.PathJoin(r.o.Dir, FileName) }

// Close closes the file, which keeps its space for the next start.
func (r *Reserve) Close() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.mu.file
	r.mu.file, r.mu.isStarted = nil, false
	if f == nil {
		return nil
	}
	return f.Close()
}

// Usage returns the latest measurement. It does not block.
func (r *Reserve) Usage() Usage {
	if r == nil {
		return Usage{}
	}
	return *r.usage.Load()
}

// Level returns the level of Usage.
func (r *Reserve) Level() Level {
	if r == nil {
		return Ample
	}
	return r.usage.Load().Level
}

// CanPreallocate reports whether the file system guarantees space to later writes.
func (r *Reserve) CanPreallocate() bool { return r == nil || r.canPreallocate }

// Keep measures the disk, and brings the file as close to its size as the free space allows. stored
// is the size of the node's records. The owner calls it periodically. An error other than a lack of
// space is returned, and the next call tries again.
func (r *Reserve) Keep(stored int64) error {
	if r == nil {
		return nil
	}
	for {
		r.mu.Lock()
		r.mu.stored, r.mu.isStarted = stored, true
		hasGrown, err := r.resizeLocked()
		if !hasGrown {
			r.publishLocked()
		}
		r.mu.Unlock()
		if err != nil && !vfs.IsShortage(err) {
			return fmt.Errorf("keep the disk reserve %s: %w", r.path(), err)
		}
		if !hasGrown {
			return nil
		}
	}
}

// resizeLocked shortens the file to its size, or lets it grow by one step. A larger size counts
// only as far as the file has grown, unless the disk has no space for it. Otherwise a reserve that
// is merely growing would look spent.
func (r *Reserve) resizeLocked() (hasGrown bool, err error) {
	if err := r.measureLocked(); err != nil {
		return false, err
	}
	u := &r.mu.usage
	size := cmp.Or(r.o.Bytes, sizeFor(u.Total, r.mu.stored, r.canPreallocate))
	u.Size = min(u.Size, size)
	if u.Held > size {
		return false, r.truncateLocked(size)
	}
	step := min(size-u.Held, u.Free-slackBytes, stepBytesMax) &^ (stepBytesMin - 1)
	if step > 0 {
		err = r.growLocked(step)
	}
	if step <= 0 || vfs.IsNoSpace(err) {
		u.Size = size
	}
	u.Size = max(u.Size, u.Held)
	return step > 0 && err == nil, err
}

func (r *Reserve) growLocked(step int64) (err error) {
	if r.mu.file == nil {
		r.mu.file, err = r.o.FS.OpenLog(r.path())
		if err != nil {
			return err
		}
	}
	u := &r.mu.usage
	if err := r.extend(r.mu.file, u.Held, step); err != nil {
		return errors.Join(err, r.truncateLocked(u.Held)) // A part may have been allocated.
	}
	u.Held, u.Free = u.Held+step, u.Free-step
	return nil
}

func (r *Reserve) extend(f vfs.LogFile, from, n int64) error {
	if r.canPreallocate {
		if err := f.Allocate(from, n); err != nil {
			return err
		}
		return f.Truncate(from + n)
	}
	// Random bytes that differ in each step can be neither compressed nor deduplicated.
	p := vfs.AlignedBuffer(int(n))
	var seed [32]byte
	copy(seed[:], fmt.Sprint(from))
	_, _ = rand.NewChaCha8(seed).Read(p) // It cannot fail.
	if err := f.WriteDirect(p, from); err != nil {
		return err
	}
	return f.SyncData()
}

func (r *Reserve) truncateLocked(to int64) error {
	if err := r.mu.file.Truncate(to); err != nil {
		return err
	}
	u := &r.mu.usage
	u.Held, u.Free = to, u.Free+u.Held-to
	return nil
}

func (r *Reserve) measureLocked() error {
	disk, err := r.o.FS.GetDiskUsage(r.o.Dir)
	if err == nil {
		r.mu.usage.Total, r.mu.usage.Free = int64(disk.TotalBytes), int64(disk.AvailBytes)
	}
	return err
}

// publishLocked derives the level from the usage, and reports a change.
func (r *Reserve) publishLocked() {
	if !r.mu.isStarted {
		return
	}
	u := &r.mu.usage
	before := u.Level
	u.Level = u.nextLevel()
	r.usage.Store(new(*u))
	r.credit.Store(min((u.Free-u.lowBytes())/2, creditBytesMax))
	if u.Level != before {
		r.logChange(before, *u)
		r.o.OnChange()
	}
}

func (r *Reserve) logChange(before Level, u Usage) {
	fields := []zap.Field{
		zap.String("dir", r.o.Dir), zap.Int64("free_bytes", u.Free), zap.Int64("reserve_bytes", u.Held),
	}
	switch {
	case u.Level == Exhausted:
		r.o.Logger.Error("the disk is full and its reserve is nearly spent; offset commits, "+
			"acknowledgements and cancellations are refused too; delete records, or free disk space",
			fields...)
	case u.Level >= Full && before < Full:
		r.o.Logger.Warn("the disk is full, so new records are refused and due records wait; shorten "+
			"a retention, delete records, move partitions away, or free disk space", fields...)
	case u.Level < Full && before >= Full:
		r.o.Logger.Info("the disk has space again, and records are accepted", fields...)
	}
}

// Preallocate allocates space in the file f at path, from position from on: up to position need in
// any case, and up to want if the disk has plenty. It returns where the allocated space ends. Only
// the needed space may come from the reserve.
func (r *Reserve) Preallocate(f vfs.LogFile, path string, from, need, want int64) (int64, error) {
	level := r.Level()
	if level == Low {
		want = min(want, need+aheadBytesLow)
	}
	if want > need && level < Full {
		if err := f.Allocate(from, want-from); !vfs.IsNoSpace(err) {
			r.spend(want - from)
			return want, err
		}
	}
	defer r.spend(need - from)
	allocate := func() error { return f.Allocate(from, need-from) }
	return need, r.retry(r.shareOf(path), need-from, allocate)
}

func (r *Reserve) shareOf(path string) Share {
	if r == nil {
		return ShareNone
	}
	return r.o.ShareOf(path, pebblevfs.WriteCategoryUnspecified)
}

// spend measures the disk if n more bytes may have changed the level. Fast producers would
// otherwise fill a disk between two calls of Keep.
func (r *Reserve) spend(n int64) {
	if r == nil || r.credit.Add(-n) >= 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.measureLocked() == nil { // Keep reports errors.
		r.publishLocked()
	}
}

// retry calls write, which needs about n bytes, and repeats it with space from the reserve while it
// finds the disk full.
func (r *Reserve) retry(s Share, n int64, write func() error) error {
	err := write()
	for i := 0; err != nil && r != nil && i < drawsMax && vfs.IsNoSpace(err); i++ {
		if !r.draw(s, n+slackBytes<<i) {
			break
		}
		err = write()
	}
	return err
}

// draw frees n bytes, or as many as the share allows, and reports whether it has freed any.
func (r *Reserve) draw(s Share, n int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	u := &r.mu.usage
	n = min(n+stepBytesMin-1, u.available(s)) &^ (stepBytesMin - 1)
	if n == 0 || r.mu.file == nil || r.truncateLocked(u.Held-n) != nil {
		return false
	}
	u.Free = 0 // The write takes what was freed.
	r.publishLocked()
	return true
}
