package jobfloor

// This file ends a tracker's blindness. The leader reads the IDs that the filters lack from its
// logs, and the tracker relies on them only once all have been added.

const (
	// unaskedMax is the number of offsets up to which a leader rebuilds its filters before anyone has
	// asked for an ID, if a group needs them. A topic without IDs never does.
	unaskedMax = 1 << 20
	// A rebuild of more than restartMin offsets starts again when the floor has passed its middle.
	restartMin = 1 << 16
	// retryQueries is the number of queries that a failed rebuild waits for.
	retryQueries = 15
)

// Rebuild identifies one reading of the logs. It covers the offsets of the partition log from From
// up to To, and the undelivered records that will become jobs.
type Rebuild struct {
	From, To Offset
	number   int
}

func (t *Tracker) isBlindLocked() bool {
	j := &t.mu
	return !j.isLeader || j.floor < j.coveredFrom || j.floor != None && j.lacksUndelivered
}

// WantsRebuild reports whether BeginRebuild would succeed.
func (t *Tracker) WantsRebuild() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wantsRebuildLocked()
}

func (t *Tracker) wantsRebuildLocked() bool {
	j := &t.mu
	isFree := j.isKnown && j.rebuilding == 0 && j.retryIn == 0
	mayFit := j.floor >= j.overflowedAt
	isForGroup := j.groupsFloor < j.coveredFrom || j.groupsFloor != None && j.lacksUndelivered
	isWorthwhile := j.wasAsked || isForGroup && j.coveredFrom-j.floor <= unaskedMax
	return isFree && t.isBlindLocked() && mayFit && isWorthwhile
}

// BeginRebuild returns what the caller must read, if anything. Each record that Add has reported
// must be in its log by now. The caller passes the IDs to AddRebuilt, and then calls FinishRebuild.
func (t *Tracker) BeginRebuild() (r Rebuild, ok bool) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	if !t.wantsRebuildLocked() {
		return r, false
	}
	j.rebuilds++
	j.rebuilding = j.rebuilds
	r = Rebuild{From: min(j.floor, j.coveredFrom), To: j.coveredFrom, number: j.rebuilds}
	j.restartAt = None
	if r.To-r.From > restartMin {
		j.restartAt = r.From + (r.To-r.From)/2
	}
	return r, true
}

// AddRebuilt remembers hashed IDs that a rebuild has found. It returns false if the rest is not
// wanted, because the tracker has forgotten its IDs meanwhile, or is no longer blind.
func (t *Tracker) AddRebuilt(r Rebuild, hashes []uint64) (isWanted bool) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	if j.rebuilding == r.number && !t.isBlindLocked() {
		j.rebuilding = 0
	}
	if j.rebuilding == r.number && len(hashes) > 0 {
		t.keepLocked(hashes)
	}
	return j.rebuilding == r.number
}

// FinishRebuild ends a rebuild. isComplete says that AddRebuilt has got all its IDs.
func (t *Tracker) FinishRebuild(r Rebuild, isComplete bool) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	switch {
	case j.rebuilding != r.number:
	case isComplete:
		j.rebuilding, j.coveredFrom, j.lacksUndelivered = 0, r.From, false
	default:
		j.rebuilding, j.retryIn = 0, retryQueries
	}
}
