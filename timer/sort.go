package timer

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/sorted"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file copies scattered records into sorted files in the background, on leaders and followers.
// A record is scattered if its neighbors in the staging log are due at other times.

const (
	// These divisors of Limits.SortBytes give the smallest amount that is sorted, and
	// sorted.Selector.StreakBytes.
	leastSortedPart, streakPart = 128, 1024
	// Less than a whole file is sorted only if it grows by less than 1/quietPart within sortPause.
	// That is the case after a bulk load, and after four minutes of a steady one.
	sortPause, quietPart = 2 * time.Second, 128
	// readsPerFile limits the log that one sort of new records reads, in multiples of a file's size.
	readsPerFile = 8
	// sortRetry is the pause after an error.
	sortRetry = time.Minute
)

// sorting is the progress of the copies.
type sorting struct {
	isRunning atomic.Bool
	// unsorted estimates the bytes of the scattered records from offset next on.
	unsorted atomic.Int64
	next     atomic.Int64
	// mustCount is set while unsorted lacks records that no step has applied.
	mustCount atomic.Bool
	// voids counts the times at which the staging log was replaced.
	voids atomic.Int64
}

// openCopies finds the sorted files. A log that has always been small has none, which saves
// thousands of partitions a lookup.
func (s *Schedule) openCopies() {
	s.copies = sorted.NewStore(s.o.FS, s.o.SortedDir, s.logger)
	l := s.stagingLog
	wasCleaned := max(l.Start(), l.GapsBelow()) > 0
	if s.o.FS != nil && (wasCleaned || l.Size() >= int64(s.limits.SortBytes/leastSortedPart)) {
		s.copies.Load(sorted.Range{From: l.Start(), To: l.End()})
	}
}

func (s *Schedule) newSelector() sorted.Selector {
	return sorted.Selector{Near: s.limits.LeadMs, StreakBytes: s.limits.SortBytes / streakPart}
}

// noteStaged implements applier.onStaged. It prepares for the delivery of a new record, while its
// bytes are at hand.
func (s *Schedule) noteStaged(e entry.Entry, appended UnixMs, record []byte) {
	st := &s.step
	if st.selector.IsScattered(&e, appended) {
		s.sorting.unsorted.Add(int64(e.Length))
	}
	wait := e.Due - st.window.Now()
	if st.role == roleLeader && !st.suspended && wait > 0 && wait <= s.limits.LeadMs {
		s.readAhead.keep(e.Key, record)
	}
}

// pendingBytesFrom estimates the size of the pending records from a staging offset on.
func (s *Schedule) pendingBytesFrom(from Offset) int64 {
	a := &s.step.applied
	return min(int64(max(a.Staging-from, 0)), a.Pending) * (a.PendingBytes / max(a.Pending, 1))
}

// planSort returns the job that sorts the next records, or nil. The caller has the step lock.
func (s *Schedule) planSort() (job func()) {
	st, so := &s.step, &s.sorting
	if s.o.FS == nil || st.role == roleIdle || so.isRunning.Load() {
		return nil
	}
	if so.mustCount.Swap(false) {
		so.next.Store(int64(s.copies.End()))
		so.unsorted.Store(s.pendingBytesFrom(s.copies.End()))
	}
	// A few scattered records are not worth reading a long stretch of the log.
	if st.applied.Pending == 0 ||
		s.unsorted() == 0 && s.pendingBytesFrom(Offset(so.next.Load())) > int64(s.limits.SortBytes) {
		so.unsorted.Store(0)
	}
	// Records that are not scattered are passed without a read. An empty file then notes the progress,
	// so that the next start does not read them either.
	var mustNote bool
	if so.unsorted.Load() == 0 {
		so.next.Store(int64(st.applied.Staging))
		mustNote = s.pendingBytesFrom(s.copies.End()) > int64(s.limits.SortBytes)
	}
	if s.o.Resources.isDiskShort.Load() || !mustNote && !s.copies.HasChores() && s.unsorted() == 0 {
		return nil
	}
	so.isRunning.Store(true)
	return func() {
		defer s.wakeLoop()
		defer so.isRunning.Store(false)
		var err error
		if isRipe := mustNote || s.awaitRipe(); isRipe || s.copies.HasChores() {
			s.inTurn(s.o.Resources.sorts, func() { err = s.sortOnce(isRipe) })
		}
		// Cleaning may delete a range while it is read.
		if err != nil && !s.isStopping() && !errors.Is(err, log.ErrOffsetOutOfRange) {
			s.logger.Warn("cannot sort scheduled records by due time; "+
				"their deliveries need more disk reads until a retry succeeds", zap.Error(err))
			s.pause(sortRetry)
		}
	}
}

// unsorted returns about how many bytes wait to be sorted.
func (s *Schedule) unsorted() int64 {
	if n := s.sorting.unsorted.Load(); n >= int64(s.limits.SortBytes/leastSortedPart) {
		return n
	}
	return 0
}

// awaitRipe reports whether the new records should be sorted now. It may take sortPause.
func (s *Schedule) awaitRipe() bool {
	before := s.unsorted()
	if isFull := before >= int64(s.limits.SortBytes); isFull || s.copies.HasChores() {
		return isFull
	}
	s.pause(sortPause)
	return s.unsorted()-before <= before/quietPart
}

// pause delays a background job, in real time. A Manual schedule does not wait.
func (s *Schedule) pause(d time.Duration) {
	if s.o.Manual {
		return
	}
	task.Sleep(clock.Real(), d, s.stop)
}

// sortOnce writes one file: of new records if isRipe is set, and otherwise in place of old files.
func (s *Schedule) sortOnce(isRipe bool) error {
	so := &s.sorting
	if s.o.Resources.IsDiskShort() { // Only the node's own check ends that, and wakes the schedules.
		return nil
	}
	defer func(voids int64) {
		if so.voids.Load() != voids {
			s.DropCopies()
		}
	}(so.voids.Load())
	if isShort, _ := s.o.Resources.CheckDisk(s.o.FS, s.o.FS.PathDir(s.o.SortedDir)); isShort {
		return nil
	}
	if !isRipe {
		r, ok := s.copies.NextChore(s.limits.SortBytes)
		if !ok {
			return nil
		}
		_, err := s.sortRange(r, s.limits.SortBytes)
		return err
	}
	s.step.Lock()
	counted, applied := so.unsorted.Load(), s.step.applied.Staging
	s.step.Unlock()
	if s.copies.End() >= applied { // After a start, a follower may apply sorted records again.
		so.unsorted.Add(-counted)
		return nil
	}
	from := min(max(Offset(so.next.Load()), s.copies.End()), applied-1) // No file has an empty range.
	end, err := s.sortRange(sorted.Range{From: from, To: applied}, int(counted))
	if err != nil {
		return err
	}
	if end < applied { // The estimate of the rest must keep the sorting going.
		rest := float64(counted) * float64(applied-end) / float64(applied-from)
		counted -= max(int64(rest), int64(s.limits.SortBytes/leastSortedPart))
	}
	so.next.Store(int64(end))
	so.unsorted.Add(-counted)
	return nil
}

var spareBuilders = sync.Pool{New: func() any { return &sorted.Builder{} }}

// sortRange stores the scattered records of a committed range, which have about the given size. It
// returns the offset at which the range ended or the file was full.
func (s *Schedule) sortRange(r sorted.Range, size int) (end Offset, err error) {
	b := spareBuilders.Get().(*sorted.Builder)
	defer spareBuilders.Put(b)
	b.Reset(min(size, s.limits.SortBytes) / 32 * 33) // The checksums and the last batch need room.
	s.progress.Lock()
	low, selector := s.progress.low, s.newSelector()
	s.progress.Unlock()
	from, isNew, read := max(r.From, s.stagingLog.Start()), r.From >= s.copies.End(), 0
	err = s.stagingLog.BatchesInBackground(from, r.To, func(in batch.Batch) error {
		defer func() { read += len(in) }()
		switch {
		case s.isStopping():
			return ErrClosed
		case b.Bytes() >= s.limits.SortBytes, isNew && read > readsPerFile*s.limits.SortBytes:
			r.To = in.BaseOffset()
			return errStopScan
		case in.Kind() != batch.KindStaged:
			return nil
		}
		for w := staging.Walk(in); ; {
			e, d, ok, err := w.Next()
			if err != nil || !ok {
				return err
			}
			if d.Action == staging.ActionDeliver && selector.IsScattered(&e, d.Appended) &&
				(!e.Key.Less(low) || e.Flags.Has(entry.Recurs)) {
				b.Add(&e, in[e.At:][:e.Length])
			}
		}
	})
	if err == nil || errors.Is(err, errStopScan) {
		err = s.copies.Put(r, b, s.paceWrite)
	}
	return r.To, err
}

func (s *Schedule) paceWrite(bytes int, write func(from, to int) error) error {
	if s.isStopping() {
		return ErrClosed
	}
	return s.o.Background.Do(bytes, write)
}

// DropCopies deletes the sorted files. The schedule writes them again if the disk has space.
func (s *Schedule) DropCopies() {
	s.sorting.voids.Add(1)
	s.copies.Clear()
	s.sorting.mustCount.Store(true)
}

// reserveBytesMax caps the reserve of CheckDisk, because a tenth of a large disk lasts long.
const reserveBytesMax = 10 << 30

// CheckDisk keeps sorted copies from taking the space that records need. The reserve is a tenth of
// the disk that holds dir. If less than twice the reserve is free, isShort is set, and no copies
// are written until another call finds more. If less than the reserve is free, mustDrop tells the
// caller to call DropCopies for all schedules.
func (r *Resources) CheckDisk(fsys vfs.FS, dir string) (isShort, mustDrop bool) {
	if usage, err := fsys.GetDiskUsage(dir); err == nil {
		reserve := min(usage.TotalBytes/10, reserveBytesMax)
		isShort, mustDrop = usage.AvailBytes < 2*reserve, usage.AvailBytes < reserve
	}
	r.isDiskShort.Store(isShort)
	return isShort, mustDrop
}

// IsDiskShort returns isShort of the last CheckDisk.
func (r *Resources) IsDiskShort() bool { return r.isDiskShort.Load() }
