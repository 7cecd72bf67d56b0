package timer

import "errors"

// This file starts a cleaning pass on a full disk, where the log cannot grow to the threshold.
// See "Reclaiming" in DESIGN.md.

// A pass must free reclaimBytesMin, and 1/reclaimPart of what it may have to copy.
const reclaimBytesMin, reclaimPart = 1 << 20, 64

// reclaiming is what Reclaim knows since the disk has become full. Schedule.cleaning guards it.
type reclaiming struct {
	checkedTo Offset // the applied staging offset at the last check
	// If hasAsked is set, neededBytes is the result of that function when a pass was last asked for.
	hasAsked    bool
	neededBytes int64
}

// Reclaim makes the next Clean start a pass if the disk is full, and a pass would free some of it.
// It then has sealed the last segment, which the caller must checkpoint. The rules for calling
// Clean apply.
func (s *Schedule) Reclaim(pace func(bytes int) error) (hasSealed bool, _ error) {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	last := &s.cleaning.last
	if s.o.HasRoom() {
		last.reclaiming = reclaiming{}
		return false, nil
	}
	_, applied := s.Progress()
	if applied == last.reclaiming.checkedTo || s.IsRecovering() {
		return false, nil
	}
	needed, err := s.neededBytes(pace)
	if err != nil {
		return false, err
	}
	garbage := s.stagingLog.Size() - needed - last.overhead
	if last.reclaiming.hasAsked { // What that pass could not free must not cause another.
		garbage = min(garbage, last.reclaiming.neededBytes-needed)
	}
	if garbage < max(reclaimBytesMin, needed/reclaimPart) {
		last.reclaiming.checkedTo = applied
		return false, nil
	}
	if err := s.sealStaging(); err != nil {
		return false, err
	}
	last.reclaiming = reclaiming{checkedTo: applied, hasAsked: true, neededBytes: needed}
	last.erasure.passAt, last.erasure.from, last.erasure.to = s.wall(), s.stagingLog.Start(), applied
	last.retryMs = 0 // This pass has less to copy than one that has run out of space.
	return true, nil
}

// neededBytes measures the facts, and returns the size of all records that a pass would keep.
func (s *Schedule) neededBytes(pace func(bytes int) error) (int64, error) {
	snapshot, err := s.index.Snapshot(s.partition)
	if err != nil {
		return 0, err
	}
	c := cleaner{storage: s.storage, s: s, r: &CleanRequest{Pace: pace}} // Its range is empty.
	err = errors.Join(c.scanFacts(snapshot), snapshot.Close())
	return s.keptBytes(), err
}

// keptBytes is like neededBytes, with the last measurement of the facts.
func (s *Schedule) keptBytes() int64 {
	return s.stats.pendingBytes.Load() + s.cleaning.last.rowBytes + s.cleaning.last.factBytes
}
