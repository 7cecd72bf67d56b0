package log

import (
	"sort"
	"strconv"
	"strings"
)

// segmentSet lists the segments of a log, oldest first. The last segment is active. A set is
// immutable: readers use it without a lock, and writers replace it.
type segmentSet struct {
	list []*segment
}

// find returns the index of the segment that holds the offset, or would hold it; -1 when the
// offset lies before all of them.
func (s *segmentSet) find(o Offset) int {
	return sort.Search(len(s.list), func(i int) bool { return s.list[i].base > o }) - 1
}

// active returns the segment that receives appends.
func (s *segmentSet) active() *segment { return s.list[len(s.list)-1] }

// with returns the set with one more segment at the end.
func (s *segmentSet) with(seg *segment) *segmentSet {
	list := make([]*segment, 0, len(s.list)+1)
	return &segmentSet{list: append(append(list, s.list...), seg)}
}

// from returns the set without its first n segments. upTo returns only the first n segments.
func (s *segmentSet) from(n int) *segmentSet { return &segmentSet{list: s.list[n:]} }
func (s *segmentSet) upTo(n int) *segmentSet { return &segmentSet{list: s.list[:n:n]} }

// sizeBytes returns the total size of all batches.
func (s *segmentSet) sizeBytes() int64 {
	var sum int64
	for _, seg := range s.list {
		sum += seg.size.Load()
	}
	return sum
}

// SealedSegment describes a segment that no longer receives appends.
type SealedSegment struct {
	Base  Offset // Base is the segment's first offset.
	End   Offset // End is the offset after its last batch.
	Bytes int64  // Bytes is the size of its batches.
}

// SealedSegments returns a snapshot of all segments except the active one, oldest first.
func (l *Log) SealedSegments() []SealedSegment {
	list := l.set.Load().list
	all := make([]SealedSegment, 0, len(list))
	for _, s := range list {
		if sealed, ok := s.sealed(); ok {
			all = append(all, sealed)
		}
	}
	return all
}

// sealed describes the segment. ok is false if the segment is active.
func (s *segment) sealed() (_ SealedSegment, ok bool) {
	end := Offset(s.end.Load())
	return SealedSegment{Base: s.base, End: end, Bytes: s.size.Load()}, end != noOffset
}

// parseSegmentName returns the base offset in the name of a log file.
func parseSegmentName(name string) (Offset, bool) {
	digits, ok := strings.CutSuffix(name, logSuffix)
	if !ok || len(digits) != baseDigits {
		return 0, false
	}
	base, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || base < 0 || digits[0] == '+' {
		return 0, false
	}
	return Offset(base), true
}

// pin pins and returns the segment that contains o. The caller must release it.
func (l *Log) pin(o Offset) (*segment, error) {
	for {
		set := l.set.Load()
		i := set.find(o)
		if i < 0 {
			return nil, l.outOfRange(o)
		}
		if s := set.list[i]; s.acquire() {
			if l.o.Cached && s.limiter.Load() == nil {
				s.limiter.Store(l.o.Buffers.limiter())
			}
			return s, nil
		}
		// The log has released the segment. Retry if the set was replaced. Otherwise the log is closed.
		if l.set.Load() == set {
			return nil, ErrClosed
		}
	}
}

// endOf returns the offset after the last batch of s. It loads the log's end first: if s is still
// active afterwards, that end belongs to s.
func (l *Log) endOf(s *segment) Offset {
	end := l.End()
	if sealed := Offset(s.end.Load()); sealed != noOffset {
		return sealed
	}
	return end
}
