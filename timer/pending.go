package timer

import (
	"errors"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// What operators look at. It comes from the index and the staging log, which may be read at any
// time; only whether a record is on its way asks for the step's lock.

// ScanPending calls fn with at most limit pending records whose key is not below from, in order,
// until fn returns false. Those whose delivery is on its way are among them.
func (s *Schedule) ScanPending(from entry.Key, limit int, fn func(e entry.Entry) bool) error {
	if limit <= 0 {
		return nil
	}
	// The index would count what goes without a delivery as well: there is little of it.
	return s.index.Scan(s.partition, from, math.MaxInt, func(e entry.Entry) bool {
		if e.Flags.Has(entry.Doomed) {
			return true
		}
		limit--
		return fn(e) && limit > 0
	})
}

// firstScanMax bounds the entries among which FirstDue looks for one that waits.
const firstScanMax = 1024

// FirstDue returns the due time of the record that is due first of those whose delivery is not on
// its way: NextDue may be too early, after a start, a cancel or a move. It reads the index, and
// usually one entry of it.
func (s *Schedule) FirstDue() (due UnixMs, ok bool, err error) {
	next, ok := s.NextDue()
	if !ok || s.Pending() == 0 {
		return 0, false, nil
	}
	from := entry.FirstKeyAt(next)
	if low := s.Low(); from.Less(low) {
		from = low
	}
	found := false
	err = s.ScanPending(from, firstScanMax, func(e entry.Entry) bool {
		due, found = e.Due, !e.Flags.Has(entry.Landed)
		return !found
	})
	if err != nil || found {
		return due, found, err
	}
	return next, true, nil // it came into the index, or left it, just now
}

// IndexBytes estimates how much of the index's files the pending records in [from, to) take,
// without a look at them. What is not in files yet counts nothing.
func (s *Schedule) IndexBytes(from, to entry.Key) (uint64, error) {
	return s.index.EntryBytes(s.partition, from, to)
}

// followTries bounds how often an entry is looked for that moves on meanwhile.
const followTries = 8

// pendingAt returns the pending record whose key another look-up gives. A step may move it on
// between the two: then it is looked up again.
func (s *Schedule) pendingAt(
	find func() (entry.Key, bool, error),
) (e entry.Entry, ok bool, err error) {
	var before entry.Key
	for try := range followTries {
		k, ok, err := find()
		if err != nil || !ok || try > 0 && k == before {
			return entry.Entry{}, false, err
		}
		if e, ok, err = s.getPending(k); err != nil || ok {
			return e, ok, err
		}
		before = k
	}
	return entry.Entry{}, false, nil
}

func (s *Schedule) getPending(k entry.Key) (e entry.Entry, ok bool, err error) {
	e, ok, err = s.index.Get(s.partition, k)
	return e, ok && !e.Flags.Has(entry.Doomed), err
}

// FindPending returns the pending record of a position. A recurring record is found by the
// positions of its earlier occurrences as well.
func (s *Schedule) FindPending(p entry.Position) (e entry.Entry, ok bool, err error) {
	pl, ok, err := s.index.Place(s.partition, p.First())
	if err != nil {
		return entry.Entry{}, false, err
	}
	if ok {
		if pl.Key.Occurrence < p.Occurrence {
			return entry.Entry{}, false, nil
		}
		return s.pendingAt(func() (entry.Key, bool, error) {
			pl, ok, err := s.index.Place(s.partition, p.First())
			return pl.Key, ok, err
		})
	}
	if p.Occurrence > 0 {
		return entry.Entry{}, false, nil
	}
	var finder positionFinder
	k, ok, err := finder.find(s, p)
	if errors.Is(err, log.ErrOffsetOutOfRange) {
		return entry.Entry{}, false, nil // it was deleted meanwhile, and so was settled
	}
	if err != nil || !ok {
		return entry.Entry{}, false, err
	}
	return s.getPending(k)
}

// ReadPending reads a pending record: as it lies in the staging log, where its last header is the
// decision. It aliases nothing.
func (s *Schedule) ReadPending(e entry.Entry) (staging.Record, error) {
	rec, d, err := s.readRecord(&e)
	if err != nil {
		return staging.Record{}, err
	}
	r, _, err := batch.ParseRecord(rec)
	return staging.Record{Position: e.Position, Decision: d, Record: r}, err
}

// Delivering says for each entry whether its delivery is on its way, or has landed and the next
// occurrence is not known yet. It waits for the step that is being made.
func (s *Schedule) Delivering(entries []entry.Entry) []bool {
	s.step.Lock()
	defer s.step.Unlock()
	out := make([]bool, len(entries))
	for i, e := range entries {
		out[i] = e.Flags.Has(entry.Landed) || s.step.inFlight[e.Position] != nil ||
			s.step.window.IsInFlight(e.Key)
	}
	return out
}

// IsPaused says whether an operator has paused the deliveries, as of the last step.
func (s *Schedule) IsPaused() bool { return s.stats.paused.Load() }

// Dump calls fn for every entry of the schedule's index, in order: for tests and tools. No step may
// run meanwhile.
func (s *Schedule) Dump(fn func(e entry.Entry) bool) error {
	return s.index.Scan(s.partition, entry.MinKey, int(^uint(0)>>1), fn)
}

// Low returns a bound below which no pending record is, as of the last step: a scan from there on
// does not walk over what deletions have left behind.
func (s *Schedule) Low() entry.Key {
	s.waiting.Lock()
	defer s.waiting.Unlock()
	return s.waiting.low
}

// Applied returns how far the index follows the logs, as of the last step.
func (s *Schedule) Applied() index.Applied {
	s.step.Lock()
	defer s.step.Unlock()
	return s.step.applied
}
