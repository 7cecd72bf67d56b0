package index

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// summaryChunk is the number of entries that Complete reads while it delays a change.
	summaryChunk = 4096
	// windowDuesMax bounds the due times in the windows of all summaries. Each takes 8 bytes.
	windowDuesMax = 3_000_000
)

// summaries holds the Summary of each partition.
type summaries struct {
	mu struct {
		lockorder.RWMutex[lockorder.Leaf]
		of map[PartitionNumber]*Summary
	}
	windowDues atomic.Int64 // read into windows since all windows were last dropped
}

// Summary answers queries about the due times of one partition, mostly from memory. Every change
// updates it, and Close stores it. After a crash it may be incomplete until Complete has read the
// partition's entries. It is safe for concurrent use.
type Summary struct {
	ix *Pebble
	p  PartitionNumber
	// gate is a semaphore. A change holds it from before its commit until the summary reflects it. A
	// reader that holds it therefore finds the same entries in the database and in the summary. A
	// commit can wait for the disk indefinitely, so queries do not wait for the gate.
	gate chan struct{}
	mu   struct {
		lockorder.Mutex[lockorder.Leaf]
		dues.Summary
		paused   pausedKeys
		isLoaded bool   // Load or Drop has initialized the summary
		stamp    stamp  // identifies the entries; zero while a rebuild is in progress
		stored   *stamp // that of the summary in the database, if it is known
	}
}

// stamp identifies the entries of a partition. Only the staging log adds or moves entries, and a
// delivery lowers their number. A stored summary with another stamp is out of date, because the
// server has crashed since, or because an older version has changed the index.
type stamp [3 * 8]byte

func stampOf(a *Applied) (s stamp) {
	binary.BigEndian.PutUint64(s[0:], uint64(a.Staging))
	binary.BigEndian.PutUint64(s[8:], uint64(a.Pending))
	binary.BigEndian.PutUint64(s[16:], uint64(a.PendingBytes))
	return s
}

// Summary implements Index.
func (ix *Pebble) Summary(p PartitionNumber) *Summary {
	all := &ix.summaries.mu
	all.RLock()
	s := all.of[p]
	all.RUnlock()
	if s != nil {
		return s
	}
	all.Lock()
	defer all.Unlock()
	if all.of[p] == nil {
		s = &Summary{ix: ix, p: p, gate: make(chan struct{}, 1)}
		s.mu.Summary = dues.New(uint64(p), 0, entry.MinKey)
		all.of[p] = s
	}
	return all.of[p]
}

func (all *summaries) list() []*Summary {
	all.mu.RLock()
	defer all.mu.RUnlock()
	return slices.Collect(maps.Values(all.mu.of))
}

func (all *summaries) remove(p PartitionNumber) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.mu.of, p)
}

// locked calls fn under the summary's lock.
func (s *Summary) locked(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

func (s *Summary) tryEnter() bool {
	select {
	case s.gate <- struct{}{}:
		return true
	default:
		return false
	}
}

func (s *Summary) leave() { <-s.gate }

// load initializes the summary of a partition that the index had when it was opened.
func (s *Summary) load(a *Applied) error {
	s.gate <- struct{}{}
	defer s.leave()
	var isLoaded bool
	s.locked(func() { isLoaded = s.mu.isLoaded })
	if isLoaded {
		return nil
	}
	summary, current := dues.New(uint64(s.p), a.Pending, a.Low), stampOf(a)
	var stored *stamp
	if a.Pending > 0 {
		err := s.ix.get(spaceKey(spaceSummary, s.p), func(v []byte) error {
			if rest, ok := bytes.CutPrefix(v, current[:]); ok {
				summary.Restore(rest)
				if summary.IsComplete() {
					stored = &current
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	s.locked(func() {
		s.mu.Summary, s.mu.isLoaded, s.mu.stamp, s.mu.stored = summary, true, current, stored
		s.mu.paused = pausedKeys{unread: entry.MinKey}
	})
	return nil
}

// reset runs drop, which deletes the partition's entries, and empties the summary.
func (s *Summary) reset(drop func() error) error {
	s.gate <- struct{}{}
	defer s.leave()
	defer s.locked(func() {
		s.mu.Summary = dues.New(uint64(s.p), 0, entry.MinKey)
		s.mu.isLoaded, s.mu.stamp, s.mu.stored = true, stamp{}, nil
		s.mu.paused = pausedKeys{unread: entry.MaxKey}
	})
	return drop()
}

// commitCounted commits the batch of a change, and updates the summary.
func commitCounted(s *Summary, b *pebble.Batch, c *Change) error {
	s.gate <- struct{}{}
	defer s.leave()
	if err := commit(s.ix, b); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.Remove(c.Remove)
	s.mu.Remove(c.merged)
	s.mu.RemoveRecurring(c.RemoveRecurring)
	s.mu.Add(c.Add)
	s.mu.Add(c.Update[:c.Rekeyed])
	s.mu.Update(c.Update[c.Rekeyed:])
	s.mu.paused.apply(c)
	switch {
	case c.Applied != nil:
		s.mu.stamp = stampOf(c.Applied)
		s.mu.SetLow(c.Applied.Low)
	case len(c.Add)+len(c.Remove) > 0:
		s.mu.stamp = stamp{}
		s.mu.SetLow(entry.MinKey)
	}
	return nil
}

// storeSummaries writes the complete summaries that have changed. No change may run meanwhile.
func (ix *Pebble) storeSummaries() error {
	if err := ix.check(); err != nil {
		return err
	}
	b := dbOf(ix).NewBatch()
	for _, s := range ix.summaries.list() {
		var v []byte
		s.locked(func() {
			isStored := s.mu.stored != nil && *s.mu.stored == s.mu.stamp
			if s.mu.isLoaded && s.mu.IsComplete() && s.mu.Count() > 0 && !isStored {
				v = s.mu.Append(slices.Clone(s.mu.stamp[:]))
			}
		})
		if v == nil {
			continue
		}
		if err := b.Set(spaceKey(spaceSummary, s.p), v, nil); err != nil {
			return ix.handleError("store a summary", err)
		}
	}
	if b.Empty() {
		return b.Close()
	}
	return ix.handleError("store the summaries", commit(ix, b))
}

// Complete reads the entries that the summary does not cover yet. If ctx ends first, it returns no
// error, and the next call continues.
func (s *Summary) Complete(ctx context.Context) error {
	var chunk []entry.Entry
	for {
		var isNeeded bool
		s.locked(func() { _, isNeeded = s.mu.Unread() })
		if !isNeeded || ctx.Err() != nil {
			return nil
		}
		select {
		case s.gate <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		var from entry.Key
		s.locked(func() { from, _ = s.mu.Unread() })
		chunk = chunk[:0]
		err := s.ix.Scan(s.p, from, summaryChunk, func(e entry.Entry) bool {
			chunk = append(chunk, e)
			return true
		})
		if err == nil {
			s.locked(func() { s.mu.Read(chunk, len(chunk) < summaryChunk) })
		}
		s.leave()
		if err != nil {
			return err
		}
		if len(chunk) < summaryChunk { // Also fill the head of the windows.
			q := dues.Query{Edges: []UnixMs{entry.Never - 1}, From: dues.Earliest, Limit: dues.HeadMax}
			return s.Tally(&q, 0, new(dues.NewTally(q.Edges)))
		}
	}
}

// Next implements dues.Summary.Next.
func (s *Summary) Next(from UnixMs, isRecurring bool) UnixMs {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.Next(from, isRecurring)
}

// Estimate implements dues.Summary.Estimate.
func (s *Summary) Estimate(from, to UnixMs) (before, within int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.Estimate(from, to)
}

// firstScanMax limits the entries that First examines.
const firstScanMax = 1024

// First returns the key of the first entry at or after from that awaits its delivery, or
// entry.MaxKey. If many entries that do not await it come first, the key is a lower bound.
func (s *Summary) First(from entry.Key) (first entry.Key, err error) {
	var isExact bool
	s.locked(func() { first, isExact = s.mu.First() })
	if isExact && !first.Less(from) {
		return first, nil
	}
	keep := s.tryEnter()
	if keep {
		defer s.leave()
		s.locked(func() { first, _ = s.mu.First() })
	}
	if first.Less(from) {
		first, keep = from, false
	}
	from, first = first, entry.MaxKey
	left := firstScanMax
	err = s.ix.Scan(s.p, from, math.MaxInt, func(e entry.Entry) bool {
		left--
		if left > 0 && !dues.AwaitsDelivery(e.Flags) {
			return true
		}
		first = e.Key
		return false
	})
	if err == nil && keep && left > 0 {
		s.locked(func() { s.mu.SetFirst(first) })
	}
	return first, err
}

// Last returns the latest due time, or dues.Earliest if there is no entry.
func (s *Summary) Last() (last UnixMs, err error) {
	var isExact bool
	s.locked(func() { last, isExact = s.mu.Last() })
	if isExact {
		return last, nil
	}
	if err := s.ix.check(); err != nil {
		return 0, err
	}
	keep := s.tryEnter()
	if keep {
		defer s.leave()
	}
	it, err := dbOf(s.ix).NewIter(&pebble.IterOptions{
		LowerBound: spaceKey(spaceEntries, s.p), UpperBound: endOfSpace(spaceEntries, s.p),
	})
	if err != nil {
		return 0, s.ix.handleError("find the last entry", err)
	}
	if last = dues.Earliest; it.Last() {
		k, _ := keyOf(it.Key()[spaceKeyBytes:]) // A scan reports a corrupt key.
		last = k.Due
	}
	if err = it.Close(); err == nil && keep {
		s.locked(func() { s.mu.SetLast(last) })
	}
	return last, s.ix.handleError("find the last entry", err)
}

// Tally adds all entries but the first skip to t. See dues.Summary.Tally.
func (s *Summary) Tally(q *dues.Query, skip int64, t *dues.Tally) error {
	var w *dues.Window
	s.locked(func() {
		if w = s.mu.Window(q); w != nil {
			s.mu.Tally(q, w, skip, t)
		}
	})
	if w != nil {
		return nil
	}
	return s.scanAndTally(new(*q), skip, t) // Only a scan needs the query on the heap.
}

func (s *Summary) scanAndTally(q *dues.Query, skip int64, t *dues.Tally) error {
	keep := s.tryEnter()
	var scan *dues.Scan
	s.locked(func() { scan = s.mu.BeginScan(q, keep) })
	leave := func() {}
	if keep {
		leave = sync.OnceFunc(s.leave)
	}
	err := s.ix.Scan(s.p, scan.From, math.MaxInt, func(e entry.Entry) bool {
		if scan.Len() == 0 {
			leave() // The scan does not see later changes.
		}
		return scan.Take(e.Due)
	})
	leave()
	if err != nil {
		return err
	}
	s.locked(func() { s.mu.Tally(q, s.mu.EndScan(scan), skip, t) })
	if all := &s.ix.summaries; all.windowDues.Add(int64(scan.Len())) > windowDuesMax {
		all.windowDues.Store(0)
		for _, one := range all.list() {
			one.locked(one.mu.DropWindows)
		}
	}
	return nil
}
