package sorted

import "github.com/chronosdb/chronosdb/timer/entry"

// recordBytesMax is the size above which a record is worth a disk read of its own.
const recordBytesMax = 32 << 10

// Selector sees staged records in log order, and chooses those that are scattered: due at other
// times than their neighbors. Records with a common due time or a common delay need no copies.
type Selector struct {
	// Near is the largest difference between two times that counts as the same time. A record that
	// is due this soon after its append is still in memory at its delivery.
	Near entry.UnixMs
	// StreakBytes is the size of the neighbors that must be due together to be worth a disk read.
	StreakBytes int

	due, delay entry.UnixMs // of the previous record
	missing    int          // bytes that the current streak lacks
}

// IsScattered reports whether the next record, which was appended at the given time, needs a copy.
func (s *Selector) IsScattered(e *entry.Entry, appended entry.UnixMs) bool {
	delay := e.Due - appended
	if e.Length > recordBytesMax || delay <= s.Near && !e.Flags.Has(entry.Recurs) {
		return false
	}
	if s.due != 0 && min(max(e.Due-s.due, s.due-e.Due), max(delay-s.delay, s.delay-delay)) > s.Near {
		s.missing = s.StreakBytes
	}
	isScattered := s.missing > 0
	s.due, s.delay, s.missing = e.Due, delay, max(s.missing-int(e.Length), 0)
	return isScattered
}
