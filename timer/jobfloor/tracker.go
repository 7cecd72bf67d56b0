package jobfloor

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// Offset is an offset in the staging log or in the partition log.
type Offset = batch.Offset

// None is the floor of a partition that no share group reads.
const None Offset = math.MaxInt64

// ClaimHeldFor is the least time for which a server lets Claim have an effect. It is longer than a
// request may take to store the position that it has announced.
const ClaimHeldFor = 30 * time.Second

// Floor is what the coordinators of share groups have said about a partition.
type Floor struct {
	Offset Offset // or None
	// PinMs is the time after which no group has a dead letter any more.
	PinMs int64
	// HasUnpinned means that a dead letter may lack its pin, so that any ID may have a dead job.
	HasUnpinned bool
	Replays     Replays
}

// Replays says which jobs a reset or a later group may run although no group needs them now.
type Replays struct {
	LogStart Offset
	// MarkedTo is the end of the partition's last durable mark. The floor does not pass it.
	MarkedTo Offset
}

// from returns the first offset whose job must get its cutoffs at once.
func (r *Replays) from() Offset { return max(r.LogStart, r.MarkedTo) }

// Moment relates the two logs and the clock. A record that a batch below Staging has voided was
// delivered below PartitionLog, and so was a record that was redriven before the time At.
type Moment struct {
	Staging, PartitionLog Offset
	At                    clock.UnixMs
	// StagingEnd follows every record that Add has reported before its delivery.
	StagingEnd Offset
}

// Term identifies a leadership.
type Term int

// Budget bounds the bytes of a tracker's filters. Its methods run under a leaf lock.
type Budget interface {
	// Limit returns the bytes that the filters may have now.
	Limit() int
	// Hold reports the bytes that they have.
	Hold(bytes int)
}

// Tracker is a leader's memory of the floor, and of the IDs that it has delivered from about there
// on. It is safe for concurrent use.
type Tracker struct {
	budget        Budget
	claimHeldFor  time.Duration
	isQueryWanted atomic.Bool // since the last BeginQuery

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		isLeader bool
		term     Term
		floor    Offset
		// groupsFloor is the floor without the replays.
		groupsFloor Offset
		replays     Replays
		markedAt    Offset // the end of the staging log when replays got its mark
		// The floor has not passed these offsets since the last complete recall began, and since the
		// last one began. Either may be None.
		recalledFrom, recallingFrom Offset
		isKnown                     bool // the coordinators have responded in this term
		// claims has the lowest offset given to Claim since claimsAt, and in the period before.
		claims   [2]Offset
		claimsAt time.Duration

		// The filters have the IDs of all deliveries from coveredFrom up to coveredTo. newer has those
		// after mark. Either may be nil.
		older, newer           *idfilter.Filter
		coveredFrom, coveredTo Offset
		overflowedAt           Offset // coveredTo when the filters last exceeded their budget
		// lacksUndelivered means that they may lack the ID of an accepted record that will become a job.
		lacksUndelivered bool
		// The floor has passed the moment settled, and has yet to pass mark.
		mark, settled Moment
		pinMs         int64 // see Floor.PinMs
		hasUnpinned   bool  // see Floor.HasUnpinned

		wasAsked             bool   // MayHave was called in this term
		rebuilds, rebuilding int    // the numbers of the last rebuild, and of the running one or 0
		restartAt            Offset // the middle of the running rebuild's range
		retryIn              int    // the queries that must precede the next rebuild
	}
}

// New returns the tracker of a follower. Only a simulation passes another time than ClaimHeldFor.
func New(budget Budget, claimHeldFor time.Duration) *Tracker {
	t := &Tracker{budget: budget, claimHeldFor: claimHeldFor}
	t.Forget()
	return t
}

// Forget ends the term, and returns to the state of a follower, which knows nothing.
func (t *Tracker) Forget() {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.isLeader, j.term, j.floor, j.claims = false, j.term+1, 0, [2]Offset{None, None}
	j.groupsFloor, j.replays, j.markedAt, j.recalledFrom, j.recallingFrom = 0, Replays{}, 0, None, None
	j.older, j.newer, j.coveredFrom, j.coveredTo, j.overflowedAt = nil, nil, 0, 0, 0
	j.mark, j.settled, j.isKnown, j.hasUnpinned = Moment{}, Moment{}, false, false
	j.wasAsked, j.rebuilding, j.retryIn = false, 0, 0
	t.budget.Hold(0)
}

// Lead starts a leadership. All earlier deliveries are below end. hasUndelivered says that accepted
// records may be about to become jobs. The caller must arrange a query.
func (t *Tracker) Lead(end Offset, hasUndelivered bool) {
	j := &t.mu
	j.Lock()
	j.isLeader, j.coveredFrom, j.coveredTo, j.lacksUndelivered = true, end, end, hasUndelivered
	j.Unlock()
	t.isQueryWanted.Store(true)
}

// Add remembers the hashed IDs of deliveries that end at an offset of the partition log. If no
// share group reads the partition, or beyond the budget, it forgets all IDs instead. hasQueues is
// false if the node serves no share groups.
func (t *Tracker) Add(hashes []uint64, end Offset, hasQueues bool) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.coveredTo = max(j.coveredTo, end)
	if hasQueues && j.floor != None {
		t.keepLocked(hashes)
	} else {
		t.dropLocked()
	}
}

// keepLocked adds hashes to the newer filter, which outlives the older one.
func (t *Tracker) keepLocked(hashes []uint64) {
	j := &t.mu
	if j.newer == nil {
		j.newer = idfilter.NewSparse(j.older) // A false positive costs a row until retention passes it.
	}
	j.newer.AddNew(hashes)
	if t.bytesLocked() > t.budget.Limit() {
		j.overflowedAt = j.coveredTo
		t.dropLocked()
	} else {
		t.budget.Hold(t.bytesLocked())
	}
}

// dropLocked forgets all IDs, including those of a running rebuild.
func (t *Tracker) dropLocked() {
	j := &t.mu
	j.older, j.newer, j.coveredFrom, j.lacksUndelivered = nil, nil, j.coveredTo, true
	j.rebuilding = 0
	t.budget.Hold(0)
}

func (t *Tracker) bytesLocked() (bytes int) {
	for _, f := range [...]*idfilter.Filter{t.mu.older, t.mu.newer} {
		if f != nil {
			bytes += int(f.Bytes())
		}
	}
	return bytes
}

// MayHave returns false if no record with the hashed ID was delivered at or above the floor, or has
// a dead letter without a pin.
func (t *Tracker) MayHave(hash uint64) bool {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.wasAsked = true
	return t.isBlindLocked() || j.hasUnpinned ||
		j.older != nil && j.older.HasHash(hash) || j.newer != nil && j.newer.HasHash(hash)
}

// Matches returns the ascending indexes of the hashes for which MayHave is true.
func (t *Tracker) Matches(hashes []uint64) (found []int) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.wasAsked = true
	if t.isBlindLocked() || j.hasUnpinned {
		found = make([]int, len(hashes))
		for i := range found {
			found[i] = i
		}
		return found
	}
	for _, f := range [...]*idfilter.Filter{j.older, j.newer} {
		if f != nil {
			found = append(found, f.Matches(hashes)...)
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// KnownFloor returns the floor, and whether MayHave denies any ID. It counts as a question for one.
func (t *Tracker) KnownFloor() (floor Offset, isKnown bool) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.wasAsked = true
	return j.floor, j.isKnown && !t.isBlindLocked() && !j.hasUnpinned
}

// HasUnpinned returns the last Floor.HasUnpinned, or true before the first.
func (t *Tracker) HasUnpinned() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.hasUnpinned || !t.mu.isKnown
}

// HasOverflowed reports whether a share group still needs deliveries whose IDs the tracker has
// forgotten for lack of memory.
func (t *Tracker) HasOverflowed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.groupsFloor < t.mu.overflowedAt
}

// MayHaveGroups returns false if no share group reads the partition.
func (t *Tracker) MayHaveGroups() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.groupsFloor != None
}

// HasFloor returns false if no share group, now or later, depends on a cutoff of the partition.
func (t *Tracker) HasFloor() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.floor != None
}

// Passed has the last Floor's fields for the rows, and a moment that the floor has passed.
type Passed struct {
	IsKnown     bool // false before the first query of a term
	Settled     Moment
	PinMs       int64
	HasUnpinned bool
	Replays     Replays
}

// Passed returns what decides which rows are still needed.
func (t *Tracker) Passed() Passed {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	return Passed{j.isKnown, j.settled, j.pinMs, j.hasUnpinned, j.replays}
}

// Claim announces that a share group needs the records from an offset on, or soon will. No query
// raises the floor above it for claimHeldFor at least.
func (t *Tracker) Claim(from Offset) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.floor, j.claims[0] = min(j.floor, from), min(j.claims[0], from)
	j.groupsFloor = min(j.groupsFloor, from)
}

// WantQuery notes that the floor should be queried again. It returns true if the caller must
// arrange that, and false if another caller has done so since the last BeginQuery.
func (t *Tracker) WantQuery() (isFirst bool) {
	return !t.isQueryWanted.Load() && !t.isQueryWanted.Swap(true)
}

// BeginQuery is called before the coordinators are asked for the floor. now is a monotonic time.
func (t *Tracker) BeginQuery(now time.Duration) Term {
	t.isQueryWanted.Store(false)
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	if now-j.claimsAt >= t.claimHeldFor {
		j.claims, j.claimsAt = [2]Offset{None, j.claims[0]}, now
	}
	return j.term
}

// FinishQuery takes the coordinators' response, and forgets the IDs that the floor has passed. It
// forgets none if isHeld says that now.At is unreliable. isIdle is true if a further query would
// free nothing.
func (t *Tracker) FinishQuery(term Term, f Floor, now Moment, isHeld bool) (isIdle bool) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	if j.term != term || !j.isLeader {
		return true // A new leader asks for itself.
	}
	j.groupsFloor, j.pinMs = min(f.Offset, j.claims[0], j.claims[1]), f.PinMs
	t.setFloorLocked(f.Replays, now)
	j.isKnown, j.hasUnpinned, j.retryIn = true, f.HasUnpinned, max(j.retryIn-1, 0)
	hasPassedMark := j.floor >= j.mark.PartitionLog && now.Staging >= j.mark.StagingEnd
	// A rebuild counts on finding all its IDs in the filters when it ends.
	if hasPassedMark && !isHeld && j.rebuilding == 0 {
		j.older, j.newer = j.newer, nil
		if j.mark.PartitionLog > j.coveredFrom {
			j.coveredFrom = min(j.mark.PartitionLog, j.coveredTo)
		}
		now.PartitionLog = max(now.PartitionLog, j.coveredTo)
		if !f.HasUnpinned { // Otherwise any row may void a dead job.
			j.settled = j.mark
		}
		j.mark = now
		t.budget.Hold(t.bytesLocked())
	}
	// Only further deliveries move the floor of the replays, and they ask for a query themselves.
	if j.floor < j.mark.PartitionLog {
		return f.Offset >= j.coveredTo && j.groupsFloor == f.Offset && j.retryIn == 0
	}
	return j.older == nil && j.newer == nil && j.groupsFloor == f.Offset && !t.isBlindLocked() &&
		(j.settled.Staging >= now.Staging || f.HasUnpinned)
}

// setFloorLocked lowers the groups' floor for the replays.
func (t *Tracker) setFloorLocked(r Replays, now Moment) {
	j := &t.mu
	if j.replays.MarkedTo != r.MarkedTo {
		j.markedAt = now.StagingEnd
	}
	j.floor, j.replays = min(j.groupsFloor, r.from()), r
	j.recalledFrom, j.recallingFrom = max(j.recalledFrom, j.floor), max(j.recallingFrom, j.floor)
	if j.rebuilding != 0 && j.floor > j.restartAt {
		j.rebuilding = 0 // A new one has less than half as much to read.
	}
}
