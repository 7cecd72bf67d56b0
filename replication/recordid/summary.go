package recordid

import (
	"runtime"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// idsPerScan is the number of IDs that a build reads from a source at once.
	idsPerScan = 1024
	// staleIDsMin is the number of IDs that are added between two checks for a stale filter.
	staleIDsMin = 1 << 16
)

// Source is the schedule IDs or the message IDs of one partition.
type Source interface {
	// ScanIDs returns the keys of up to limit stored IDs, starting at from. If from is empty, it first
	// reads all IDs that have yet to be stored. next is empty at the end. ok is false if the IDs
	// cannot be listed at the moment.
	ScanIDs(from string, limit int) (keys []Key, next string, ok bool)
	// CountIDs returns roughly how many IDs there are, or more.
	CountIDs() int64
}

// Summary is one Bloom filter of the IDs in many partitions. Nearly every ID is new, and the filter
// rules it out with one test instead of one for each partition.
//
// The first lookup starts a job that builds the filter. A filter cannot forget, so another is built
// when half of its IDs are gone.
type Summary struct {
	sources []Source
	start   StartJob

	scan struct {
		isBusy atomic.Bool // whoever sets it owns the other fields
		source int
		from   string
	}
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		idfilter.Pair
		checkAt int64 // the value of Added at which to check whether it is stale
	}
}

// StartJob runs a job in the background, and closes stop when the job has to end.
type StartJob func(job func(stop <-chan struct{}))

// NewSummary returns a summary that rules out no ID yet.
func NewSummary(sources []Source, start StartJob) *Summary {
	return &Summary{sources: sources, start: start}
}

// Add must be called for the IDs of each batch after its append, and before they are unlocked. A
// scan that begins later finds them in their partition.
func (s *Summary) Add(keys []Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.AddNew(keys)
}

// Candidates returns the indexes of the keys that a source may have. A nil Summary rules out
// nothing.
func (s *Summary) Candidates(keys []Key) (indexes []int) {
	if s != nil && len(keys) > 0 {
		s.startBuild()
		s.mu.Lock()
		defer s.mu.Unlock()
		if f := s.mu.Ready; f != nil {
			return f.Matches(keys)
		}
	}
	indexes = make([]int, len(keys))
	for i := range indexes {
		indexes[i] = i
	}
	return indexes
}

// startBuild starts the job, if a filter is needed and the job is not running.
func (s *Summary) startBuild() {
	switch {
	case s.scan.isBusy.Swap(true):
	case s.beginBuild():
		s.start(s.build)
	default:
		s.scan.isBusy.Store(false)
	}
}

// build scans the sources into the next filter. If one cannot be listed at the moment, the next
// lookup resumes the job.
func (s *Summary) build(stop <-chan struct{}) {
	c := &s.scan
	defer c.isBusy.Store(false)
	for c.source < len(s.sources) {
		keys, next, ok := s.sources[c.source].ScanIDs(c.from, idsPerScan)
		if !ok || task.IsClosed(stop) {
			return
		}
		s.mu.Lock()
		s.mu.Next.AddNew(keys)
		s.mu.Unlock()
		c.from = next
		if next == "" {
			c.source++
		}
		runtime.Gosched() // Deliveries and requests go first.
	}
	c.source = 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.Install()
	s.mu.checkAt = s.mu.Added() + staleIDsMin
}

// beginBuild creates the next filter if it is due, and reports whether there is one.
func (s *Summary) beginBuild() bool {
	s.mu.Lock()
	isBuilding, isDue := s.mu.Next != nil, s.mu.Added() >= s.mu.checkAt
	s.mu.Unlock()
	if isBuilding || !isDue {
		return isBuilding
	}
	var ids int64
	for _, source := range s.sources {
		ids += source.CountIDs()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.Ready != nil && s.mu.Added() <= 2*ids {
		s.mu.checkAt = s.mu.Added() + staleIDsMin
		return false
	}
	s.mu.Next = idfilter.New(ids)
	return true
}
