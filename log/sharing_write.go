package log

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/shared"
)

// This file writes appends to shared files. That happens before their commit, whose journal record
// then needs no proof that the bytes arrived. Several writes are in flight, so the disk has work
// while one of them syncs.

const (
	// sharedWriters is how many writes may be in flight.
	sharedWriters = 4
	// A write overlaps with another one only if it has sharedWriteBytesMin, because each costs a sync
	// and a journal record.
	sharedWriteBytesMin, sharedWriteBytesMax = 256 << 10, 4 << 20
	// A write takes no further log once it has the bytes of sharedWriteTime at the recent rate. Every
	// other operation on the disk waits behind the writes in flight.
	sharedWriteTime = 12 * time.Millisecond
	// idsPerSequence turns a journal sequence into the lowest ID of a new shared file. Fewer files
	// are created between two journal records, so the ID of a lost file is never used again.
	idsPerSequence = 1 << 8
)

// sharedWrite is the runs of many logs that are written together.
type sharedWrite struct {
	logs   []*Log
	runs   [][]*run // for each log
	pieces [][]byte
	pinned []*chunk
	bytes  int64

	space *shared.Write // nil if there are no bytes, or if err is set
	err   error

	previous, done chan struct{} // closed when a write has added its extents
}

// startSharing starts the writers and the collector, which Close stops.
func (c *Committer) startSharing() {
	if c.o.Sharing == nil {
		return
	}
	c.running.Go(c.collectLoop)
	for range sharedWriters {
		c.running.Go(func() {
			for {
				select {
				case <-c.o.Sharing.wake:
					c.shareOnce()
				case <-c.stop:
					return
				}
			}
		})
	}
}

// shareSoon starts the shared writes that no commit has asked for.
func (c *Committer) shareSoon() {
	if c.o.Manual {
		c.shareAll()
	} else {
		c.o.Sharing.wakeWriter()
	}
}

// shareAll writes all waiting runs on the calling goroutine.
func (c *Committer) shareAll() {
	if c.o.Sharing != nil {
		c.checkLoad()
		for c.shareOnce() {
		}
	}
}

// shareOnce performs one write, and reports whether there was one.
func (c *Committer) shareOnce() bool {
	w := c.beginSharedWrite()
	if w != nil {
		c.finishSharedWrite(w)
	}
	return w != nil
}

// beginSharedWrite takes the oldest waiting runs and allocates their space. It returns nil if it is
// better to wait.
func (c *Committer) beginSharedWrite() *sharedWrite {
	s := c.o.Sharing
	s.taking.Lock()
	defer s.taking.Unlock()
	w := &sharedWrite{logs: s.takeLogs()}
	if len(w.logs) == 0 {
		return nil
	}
	w.previous, w.done = s.taking.last, make(chan struct{})
	s.taking.last = w.done
	// In this order, the consumer of a topic reads the file from front to back.
	slices.SortFunc(w.logs, func(a, b *Log) int {
		return cmp.Or(cmp.Compare(len(a.o.Name), len(b.o.Name)), cmp.Compare(a.o.Name, b.o.Name))
	})
	for _, l := range w.logs {
		w.runs = append(w.runs, l.takeRuns(w))
	}
	if w.bytes > 0 {
		w.space, w.err = s.store.Begin(w.bytes, shared.FileID(c.o.Journal.Next())*idsPerSequence)
	}
	s.wakeWriter()
	return w
}

// takeLogs removes the logs for the next write from the queue.
func (s *Sharing) takeLogs() []*Log {
	limit := min(sharedWriteBytesMax, s.store.FileBytes()/2)
	s.mu.Lock()
	defer s.mu.Unlock()
	if rate := s.mu.gauge.recentRate; rate > 0 {
		limit = min(limit, max(int64(rate*sharedWriteTime.Seconds()), 4*sharedWriteBytesMin))
	}
	if len(s.mu.queue) == 0 || s.mu.inFlight > 0 && s.queued.Load() < sharedWriteBytesMin {
		return nil
	}
	n, bytes := 0, int64(0)
	for ; n < len(s.mu.queue) && bytes < limit; n++ {
		bytes += s.mu.queue[n].awaitedBytes.Load()
	}
	logs := slices.Clone(s.mu.queue[:n])
	s.mu.queue = slices.Delete(s.mu.queue, 0, n)
	s.mu.inFlight++
	if len(s.mu.queue) == 0 {
		s.queued.Store(0)
	} else {
		s.queued.Store(max(s.queued.Load()-bytes, 1))
	}
	return logs
}

// takeRuns adds the log's waiting runs to a write, and returns them.
func (l *Log) takeRuns(w *sharedWrite) (taken []*run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.sharing.isQueued = false
	l.dropRunsBelowLocked(l.mu.syncedTo)
	for _, r := range l.mu.sharing.runs {
		if r.state == runWaiting {
			r.state, taken = runWriting, append(taken, r)
			w.pieces, w.pinned = r.seg.pinDirty(w.pieces, w.pinned, r.from.pos, r.to.pos)
			w.bytes += r.bytes()
			l.notePartLocked(r.bytes())
		}
	}
	return taken
}

// finishSharedWrite writes the bytes, adds their extents, and queues the commits that have waited.
func (c *Committer) finishSharedWrite(w *sharedWrite) {
	s := c.o.Sharing
	if w.space != nil {
		w.err = w.space.Store(w.pieces)
	}
	for _, pinned := range w.pinned {
		pinned.release()
	}
	if IsTransient(w.err) {
		s.mu.Lock()
		s.mu.gauge = loadGauge{} // The disk must be found saturated again.
		s.mu.Unlock()
		s.isOn.Store(false)
		s.o.Logger.Warn("cannot write a shared file; writing the segments instead", zap.Error(w.err))
	} else if w.err != nil {
		c.fail(fmt.Errorf("commit: %w: %w", ErrFailed, w.err))
	}
	if w.previous != nil {
		<-w.previous
	}
	waiters, isComplete := w.addExtents()
	close(w.done)
	if w.space != nil {
		w.space.End(isComplete)
		c.stats.fsyncs.Add(1)
		c.stats.sharedBytes.Add(w.bytes)
		_, now := c.o.Clock.Read()
		s.lastWrite.Store(int64(now))
	}
	s.mu.Lock()
	s.mu.inFlight--
	s.mu.Unlock()
	for _, p := range waiters {
		p.enqueue()
	}
	c.Wake()
	s.wrote.Notify()
	if c.o.Buffers.excess(writeBackHigh, writeBackLow) > 0 {
		c.o.Buffers.requestWriteBack()
	}
}

// addExtents ends the write's runs, and returns the participants that wait for it. isComplete
// reports that every run got its extent.
func (w *sharedWrite) addExtents() (waiters []*CommitParticipant, isComplete bool) {
	isComplete = w.err == nil
	done := int64(0)
	for i, l := range w.logs {
		l.mu.Lock()
		l.dropRunsBelowLocked(l.mu.syncedTo) // Retention may have removed their segments.
		for _, r := range w.runs[i] {
			at := done
			done += r.bytes()
			switch {
			case r.state == runDropped:
				isComplete = false
			case w.err != nil:
				l.setStateLocked(r, runFailed)
			default:
				r.extent = shared.Extent{
					Pos: r.from.pos, Length: r.bytes(), File: w.space.File, At: w.space.At + at,
				}
				if done == w.bytes {
					r.extent.Padding = w.space.Padding
				}
				r.seg.ensureExtents(l.o.Sharing).Add(r.extent)
				l.markDirtyLocked(r.seg)
				l.setStateLocked(r, runStored)
			}
		}
		if h := &l.mu.sharing; h.waiter != nil {
			waiters, h.waiter = append(waiters, h.waiter), nil
		}
		l.mu.Unlock()
	}
	return waiters, isComplete
}
