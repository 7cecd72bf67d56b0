package timer

import (
	"bytes"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/budget"
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file loads records into memory shortly before they are due, so that a delivery does not wait
// for the disk. A step is one round of the schedule's work. The window holds the index entries that
// are due soon in memory.

const (
	// loadedOverhead is the memory that a loaded record takes besides its bytes.
	loadedOverhead = 96
	// loadsPerLead is how often records are loaded within Limits.LeadMs, and retriesPerLead how often
	// while memory is short.
	loadsPerLead, retriesPerLead = 3, 12
	// warmEntriesMax limits the index entries that one load reads into the caches.
	warmEntriesMax = 4096
)

// readAhead holds the bytes of records that are due soon. Only the window and the fence decide what
// is delivered, so a record that is cancelled after it was loaded is merely never asked for.
type readAhead struct {
	share     *budget.Share
	isLoading atomic.Bool
	warmedTo  entry.Key // owned by the running load

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		records map[entry.Position]loadedRecord
		next    entry.Key // the records below it have been loaded, if memory allowed
		retryAt UnixMs    // earliest time of the next load
		sweptAt UnixMs
		resets  int // lets a load detect that it is out of date
	}
}

type loadedRecord struct {
	due   UnixMs
	bytes []byte
}

// room returns the memory that is left for more records.
func (r *readAhead) room() int { return r.share.Limit() - r.share.Held() }

// keep copies a record into memory, and returns false if it does not fit.
func (r *readAhead) keep(k entry.Key, record []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.keepLocked(k, record)
}

func (r *readAhead) keepLocked(k entry.Key, record []byte) bool {
	if _, ok := r.mu.records[k.Position]; ok || len(record)+loadedOverhead > r.room() {
		return ok
	}
	if r.mu.records == nil {
		r.mu.records = map[entry.Position]loadedRecord{}
	}
	r.mu.records[k.Position] = loadedRecord{k.Due, bytes.Clone(record)}
	r.share.Hold(r.share.Held() + len(record) + loadedOverhead)
	return true
}

// get returns a loaded record, or nil.
func (r *readAhead) get(p entry.Position) []byte {
	if r.share.Held() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.records[p].bytes
}

// release frees the records of a delivery.
func (r *readAhead) release(delivered []entry.Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range delivered {
		r.removeLocked(delivered[i].Position)
	}
}

func (r *readAhead) removeLocked(p entry.Position) {
	if record, ok := r.mu.records[p]; ok {
		r.share.Hold(r.share.Held() - len(record.bytes) - loadedOverhead)
		delete(r.mu.records, p)
		if len(r.mu.records) == 0 {
			r.mu.records = nil // A map does not shrink.
		}
	}
}

// sweep frees the records that were cancelled, moved or expired. No pending record is due before
// nextDue. It does so once for each lead time, and before the schedule falls asleep.
func (r *readAhead) sweep(now, nextDue, lead UnixMs) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now < r.mu.sweptAt+lead && nextDue <= now+lead {
		return
	}
	r.mu.sweptAt = now
	for p, record := range r.mu.records {
		if record.due < nextDue {
			r.removeLocked(p)
		}
	}
}

// reset frees all records. It accompanies each reset of the window.
func (r *readAhead) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.records, r.mu.next, r.mu.retryAt, r.mu.sweptAt = nil, entry.MinKey, 0, 0
	r.mu.resets++
	r.share.Hold(0)
}

// nextLoadAt returns when records have to be loaded, or entry.Never. The caller has the step lock.
func (s *Schedule) nextLoadAt() UnixMs {
	st, r, lead := &s.step, &s.readAhead, s.limits.LeadMs
	nextDue := st.window.NextDue()
	if st.role != roleLeader || st.suspended || st.rewinding || nextDue == entry.Never ||
		r.isLoading.Load() {
		return entry.Never
	}
	if nextDue < st.window.Now()-lead/loadsPerLead { // Later records would only take memory.
		return entry.Never
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(max(nextDue, r.mu.next.Due, 0)-lead+lead/loadsPerLead, r.mu.retryAt)
}

// planLoad returns the job that loads the next records, or nil. The caller has the step lock.
func (s *Schedule) planLoad() (job func()) {
	r := &s.readAhead
	if s.wall() < s.nextLoadAt() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.room() < r.share.Held()/8 { // So little is not worth a search of the index.
		r.mu.retryAt = s.wall() + s.limits.LeadMs/retriesPerLead + 1
		return nil
	}
	r.isLoading.Store(true)
	from, resets, frontier := r.mu.next, r.mu.resets, s.step.window.Frontier()
	return func() {
		defer s.wakeLoop()
		defer r.isLoading.Store(false)
		s.inTurn(s.o.Resources.loads, func() {
			s.loadRecords(from, resets)
			s.warmIndex(frontier)
		})
	}
}

// loadRecords loads records from the given key on, without the step lock. It leaves overdue records
// to the steps, which also report the error of a record that cannot be read.
func (s *Schedule) loadRecords(from entry.Key, resets int) {
	r, now, lead := &s.readAhead, s.wall(), s.limits.LeadMs
	b := spareBuffers.Get().(*borrowed)
	defer spareBuffers.Put(b)
	reader := &b.scratch.reader
	defer reader.drop(readBytesMax)
	next, room, retryAt := entry.FirstKeyAt(now+lead+1), r.room(), now
	from, left := entry.Max(from, entry.FirstKeyAt(now+1)), readBytesMax
	err := s.index.Scan(s.partition, from, readBytesMax, func(e entry.Entry) bool {
		size := int(e.Length) + loadedOverhead
		switch {
		case !e.Key.Less(next):
			return false
		case left <= 0:
			next = e.Key
			return false
		case size > s.limits.AheadBytes/2 || !dues.AwaitsDelivery(e.Flags) || r.get(e.Position) != nil:
			left -= loadedOverhead
			return true
		case size > room:
			next, retryAt = e.Key, now+lead/retriesPerLead+1
			return false
		}
		reader.entries, room, left = append(reader.entries, e), room-size, left-size
		return true
	})
	if err == nil {
		_ = reader.read(s.storage, s.watermarks().staging)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.resets != resets {
		return
	}
	r.mu.next, r.mu.retryAt = next, retryAt
	for k, record := range reader.unused {
		if !r.keepLocked(k, record) { // Other schedules have taken the memory.
			r.mu.next, r.mu.retryAt = k, now+lead/retriesPerLead+1
			return
		}
	}
}

// warmIndex reads the entries that the window will load next, so that the step finds them in the
// caches.
func (s *Schedule) warmIndex(frontier entry.Key) {
	r := &s.readAhead
	horizon := s.wall() + UnixMs(s.o.WheelSlots*s.o.TickMs) + s.limits.LeadMs
	r.warmedTo = entry.Max(r.warmedTo, frontier)
	if r.warmedTo.Due > horizon {
		r.warmedTo = entry.FirstKeyAt(horizon) // The clock may have gone back.
		return
	}
	// An error fails the index, which the next step notices.
	_ = s.index.Scan(s.partition, r.warmedTo, warmEntriesMax, func(e entry.Entry) bool {
		r.warmedTo = e.Key
		return e.Due <= horizon
	})
}
