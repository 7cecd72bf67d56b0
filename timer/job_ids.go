package timer

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file knows for which schedule IDs a share group may still have a job, so that the other
// cancellations store no cutoff. The floor is the lowest offset of the partition log that any group
// needs. Whatever the leader does not know counts as a job. See "Jobs" in DESIGN.md.

// NoFloor is the floor of a partition that no share group reads.
const NoFloor Offset = math.MaxInt64

// claimHeldFor is the least time for which LowerFloor has an effect. It is longer than a request
// may take to store the position that it has announced.
const claimHeldFor = 30 * time.Second

// jobIDs is the leader's memory of the IDs that it has delivered from about the floor on.
type jobIDs struct {
	hasAsked atomic.Bool // Options.NeedsFloor was called since the last BeginFloor

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		isLeader bool
		term     int // counts the leaderships
		floor    Offset
		isKnown  bool // the coordinators have responded in this term
		// claims has the lowest offset given to LowerFloor since claimsAt, and in the period before.
		claims   [2]Offset
		claimsAt time.Duration

		// The filters have the IDs of all deliveries from coveredFrom up to coveredTo. newer has those
		// after mark. Either may be nil.
		older, newer           *idfilter.Filter
		coveredFrom, coveredTo Offset
		overflowedAt           Offset // coveredTo when the filters last exceeded their share
		// The floor has passed the moment settled, and has yet to pass mark.
		mark, settled moment
		pinMs         int64 // see Floor.PinMs
	}
}

// moment relates the two logs and the clock. A record that a batch below staging has voided was
// delivered below partitionLog, and so was a record that was redriven before the time at.
type moment struct {
	staging, partitionLog Offset
	at                    UnixMs
}

// forgetJobs returns to the state of a follower, which knows nothing.
func (s *Schedule) forgetJobs() {
	s.rows.mu.Lock()
	s.rows.mu.ready, s.rows.mu.next, s.rows.mu.risen = nil, nil, Risen{}
	s.rows.mu.Unlock()
	j := &s.jobIDs.mu
	j.Lock()
	defer j.Unlock()
	j.isLeader, j.term, j.floor, j.claims = false, j.term+1, 0, [2]Offset{NoFloor, NoFloor}
	j.older, j.newer, j.coveredFrom, j.coveredTo, j.overflowedAt = nil, nil, 0, 0, 0
	j.mark, j.settled, j.isKnown = moment{}, moment{}, false
	s.shares.jobIDs.Hold(0)
}

// beginJobs starts a leadership. The caller has the step lock.
func (s *Schedule) beginJobs() {
	j, end := &s.jobIDs.mu, s.partitionLog.End()
	if s.step.applied.Staging == 0 {
		end = 0 // Nothing was ever delivered.
	}
	j.Lock()
	j.isLeader, j.coveredFrom, j.coveredTo = true, end, end
	j.Unlock()
	s.jobIDs.hasAsked.Store(true)
	// BeginFloor reads any rows, which could take long.
	if first, err := s.index.ListRows(s.partition, "", 1); err == nil && len(first) == 0 {
		s.rows.mu.Lock()
		s.rows.mu.ready = &rowSummary{}
		s.rows.mu.Unlock()
	}
	s.o.NeedsFloor(true)
}

func (s *Schedule) needFloor() {
	if asked := &s.jobIDs.hasAsked; !asked.Load() && !asked.Swap(true) {
		s.o.NeedsFloor(false)
	}
}

// noteDeliveredJobs remembers the IDs in the delivery that is about to be appended.
func (s *Schedule) noteDeliveredJobs() {
	hashes := s.step.jobHashes[:0]
	for i := range s.step.withOptions {
		if r := &s.step.withOptions[i]; r.id != "" {
			hashes = append(hashes, r.hash)
		} else if r.extraOf != "" {
			hashes = append(hashes, idfilter.Hash(r.extraOf))
		}
	}
	s.step.jobHashes = hashes
	if len(hashes) > 0 {
		s.noteJobs(hashes, s.partitionLog.End()+Offset(len(s.step.sending)))
	}
}

// ExpectJobs remembers the hashed IDs of jobs that are no ordinary deliveries: a redriven job after
// its append, and an extra run from its acceptance on, because no lookup finds that pending.
func (s *Schedule) ExpectJobs(hashes ...uint64) { s.noteJobs(hashes, s.partitionLog.End()+1) }

// noteJobs remembers the IDs of deliveries that end at an offset of the partition log.
func (s *Schedule) noteJobs(hashes []uint64, end Offset) {
	hasQueues := s.o.HasQueues()
	if hasQueues {
		s.needFloor()
	}
	j := &s.jobIDs.mu
	j.Lock()
	defer j.Unlock()
	j.coveredTo = max(j.coveredTo, end)
	isKept := hasQueues && j.floor != NoFloor
	if isKept {
		if j.newer == nil {
			j.newer = idfilter.New(0)
		}
		j.newer.AddNew(hashes)
	}
	if isKept && s.jobIDBytesLocked() > s.shares.jobIDs.Limit() {
		isKept, j.overflowedAt = false, j.coveredTo
	}
	if !isKept {
		j.older, j.newer, j.coveredFrom = nil, nil, j.coveredTo
	}
	s.shares.jobIDs.Hold(s.jobIDBytesLocked())
}

func (s *Schedule) jobIDBytesLocked() (bytes int) {
	for _, f := range [...]*idfilter.Filter{s.jobIDs.mu.older, s.jobIDs.mu.newer} {
		if f != nil {
			bytes += int(f.Bytes())
		}
	}
	return bytes
}

// HasTooManyJobs reports whether a share group still needs deliveries whose IDs the leader has
// forgotten for lack of memory.
func (s *Schedule) HasTooManyJobs() bool {
	j := &s.jobIDs.mu
	j.Lock()
	defer j.Unlock()
	return j.floor < j.overflowedAt
}

// HasQueues returns false if no share group reads the partition or has a dead job from it.
func (s *Schedule) HasQueues() bool {
	if !s.o.HasQueues() {
		return false
	}
	s.needFloor()
	s.rows.mu.Lock()
	hasPins := s.rows.mu.ready == nil || s.rows.mu.ready.hasPins
	s.rows.mu.Unlock()
	s.jobIDs.mu.Lock()
	defer s.jobIDs.mu.Unlock()
	return hasPins || s.jobIDs.mu.floor != NoFloor
}

// KnowsFloor reports whether the coordinators have responded since this leadership began.
func (s *Schedule) KnowsFloor() bool {
	s.jobIDs.mu.Lock()
	defer s.jobIDs.mu.Unlock()
	return s.jobIDs.mu.isKnown
}

// MayHaveJob returns false if no share group has an unfinished or dead job with the hashed ID. Only
// a delivery or a pin changes that. It reads nothing from the disk.
func (s *Schedule) MayHaveJob(hash uint64) bool {
	j := &s.jobIDs.mu
	j.Lock()
	mayHave := !j.isLeader || j.floor < j.coveredFrom ||
		j.older != nil && j.older.HasHash(hash) || j.newer != nil && j.newer.HasHash(hash)
	j.Unlock()
	// A pause can hold an extra run for longer than the filters remember it.
	return mayHave || s.MayBePaused() || s.MayHaveDead(hash)
}

// LowerFloor announces that a share group needs the records from an offset on, or soon will.
func (s *Schedule) LowerFloor(from Offset) {
	j := &s.jobIDs.mu
	j.Lock()
	defer j.Unlock()
	j.floor, j.claims[0] = min(j.floor, from), min(j.claims[0], from)
}

// Floor is what the coordinators of share groups have said about a partition.
type Floor struct {
	Offset Offset // or NoFloor
	// PinMs is the time after which no group has a dead letter any more.
	PinMs int64
}

// BeginFloor is called before the coordinators are asked for the floor, and may read all rows. The
// caller passes their answer to finish, or else begins again later.
func (s *Schedule) BeginFloor() (finish func(Floor)) {
	s.jobIDs.hasAsked.Store(false)
	j, now := &s.jobIDs.mu, s.o.Clock.Elapsed()
	j.Lock()
	if now-j.claimsAt >= claimHeldFor {
		j.claims, j.claimsAt = [2]Offset{NoFloor, j.claims[0]}, now
	}
	term := j.term
	j.Unlock()
	s.readRows(false)
	return func(f Floor) {
		if isIdle := s.raiseFloor(f, term); !isIdle {
			s.needFloor()
		}
	}
}

// readRows builds the summary of a leader's rows, if it has none or if isStale is set.
func (s *Schedule) readRows(isStale bool) {
	var next *rowSummary
	s.rows.mu.Lock()
	isNeeded := isStale || s.rows.mu.ready == nil
	s.rows.mu.Unlock()
	if !isNeeded || s.IsRecovering() {
		return
	}
	s.step.Lock() // A follower's changes would not reach the summary.
	if s.step.role == roleLeader {
		next = &rowSummary{}
		s.rows.mu.Lock()
		s.rows.mu.next = next
		s.rows.mu.Unlock()
	}
	s.step.Unlock()
	if next != nil {
		s.summarizeRows(next)
	}
}

// raiseFloor forgets the IDs that the floor has passed, and reports whether none is left.
func (s *Schedule) raiseFloor(f Floor, term int) (isIdle bool) {
	now := moment{staging: s.NowDone()}
	now.partitionLog, now.at = s.partitionLog.End(), s.wall()
	isHeld := s.MayBePaused() || !s.o.ClockTrusted() // NowDone then passes undelivered records.
	j := &s.jobIDs.mu
	j.Lock()
	defer j.Unlock()
	if j.term != term || !j.isLeader {
		return true // A new leader asks for itself.
	}
	j.floor, j.pinMs = min(f.Offset, j.claims[0], j.claims[1]), f.PinMs
	j.isKnown = true
	if !isHeld && j.floor >= j.mark.partitionLog {
		j.older, j.newer = j.newer, nil
		if j.mark.partitionLog > j.coveredFrom {
			j.coveredFrom = min(j.mark.partitionLog, j.coveredTo)
		}
		now.partitionLog = max(now.partitionLog, j.coveredTo)
		j.settled, j.mark = j.mark, now
		s.shares.jobIDs.Hold(s.jobIDBytesLocked())
	}
	return j.older == nil && j.newer == nil && j.floor == f.Offset && j.floor >= j.coveredFrom &&
		j.settled.staging >= now.staging
}

// neededRows returns a test of whether a row may still void a job, or keeps the ID of a dead one.
func (s *Schedule) neededRows() func(r *index.Row) bool {
	s.needFloor()
	j := &s.jobIDs.mu
	j.Lock()
	defer j.Unlock()
	settled, pinMs := j.settled, j.pinMs
	return func(r *index.Row) bool {
		return r.At >= settled.staging || r.PinnedAt != 0 && int64(settled.at-r.PinnedAt) <= pinMs
	}
}
