package cluster

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// A broker repairs corrupt batches in place with copies from other replicas. If that fails, the
// whole member is rebuilt. ../scrub/DESIGN.md has the rules.

const (
	// checkBytes is how much of a log one Scrub call verifies while it holds the segments.
	checkBytes = 4 << 20
	// repairPauseMax caps the pause between attempts.
	repairPauseMax = 8 * time.Second
	// unexplainedPause is how long a member stays out of service if a read has met corruption, a check
	// of its logs finds none, and no rebuild is possible. reopenedPause applies instead if reopening
	// has not helped before.
	unexplainedPause, reopenedPause = 30 * time.Second, 10 * time.Minute
	// neededPause replaces unexplainedPause while the Raft group accepts no writes.
	neededPause = 5 * time.Second
)

var repairBackoff = task.NewBackoff(ticksIn(time.Second), ticksIn(repairPauseMax))

// repairs is the state of a broker's repairs.
type repairs struct {
	loop
	work map[*runner]*repairWork // owned by the repair loop

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// requested holds the Raft groups that another broker wants verified here. intactUntil holds the
		// expiry of each one's last verification.
		requested   map[metadata.ReplicaGroupID]bool
		intactUntil map[metadata.ReplicaGroupID]topology.Ticks
		count       int64
	}
}

// repairWork is the progress of the repair of one member.
type repairWork struct {
	// suspects are the ranges that remain to be checked and, if necessary, repaired.
	suspects []suspect
	// isFullScan is set if all data outside the suspects has been verified. corruptAt is when the
	// member was found to be out of service, or 0.
	isFullScan  bool
	corruptAt   topology.Ticks
	hasRepaired bool

	retryAt, pause topology.Ticks
	source         sourceCheck
}

// suspect is an offset range or a file of one log that may be corrupt.
type suspect struct {
	log       replicaLog
	from, end log.Offset
	// file, if not empty, is a file other than a segment that has a bad sector. Only a rebuild
	// replaces it.
	file string
	// err is the corruption that could not be repaired. It is nil before the first attempt and after a
	// transient error.
	err error
}

// Repairs returns how many corrupt ranges this process has repaired.
func (b *Broker) Repairs() int64 {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	return b.repairs.mu.count
}

// repair makes one attempt for each member that needs a repair or a rebuild.
func (b *Broker) repair() {
	report, open := b.disk.Scrub.Report(), map[*runner]bool{}
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		open[r] = true
		if r.repair.reopens.Load() {
			return
		}
		w := b.repairs.work[r]
		if w == nil {
			w = &repairWork{}
			b.repairs.work[r] = w
		}
		switch {
		case b.now() < w.retryAt:
		case r.Status().Condition <= raftgroup.Corrupt:
			b.repairMember(id, r, w, &report)
		case id != metadata.MetadataGroup && !b.isLeaving(id): // A leaving member is not rebuilt.
			b.verifySourceOfStale(id, r, w)
		}
	})
	maps.DeleteFunc(b.repairs.work, func(r *runner, _ *repairWork) bool { return !open[r] })
	b.forgetVerifications()
}

// isLeaving reports whether the local member of a Raft group is leaving it.
func (b *Broker) isLeaving(id metadata.ReplicaGroupID) bool {
	g := b.store.Image().ReplicaGroup(id)
	own, ok := b.ownMember(g)
	return !ok || slices.Contains(g.Leaving, own)
}

// verifySourceOfStale allows the rebuild of a member that is worse than Corrupt (StaleDisk or
// Removed), once another replica is verified intact. No repair can help such a member, but the
// other replicas can still repair their batches from its files.
func (b *Broker) verifySourceOfStale(id metadata.ReplicaGroupID, r *runner, w *repairWork) {
	isSafe := w.source.isIntact(b.now())
	if !isSafe {
		b.checkSources(id, &w.source)
	}
	r.repair.isBeyondRepair.Store(isSafe || w.source.isIntact(b.now()))
	w.retryAt = b.now() + ticksIn(time.Second)
}

func (b *Broker) repairMember(
	id metadata.ReplicaGroupID, r *runner, w *repairWork, report *scrub.Report,
) {
	b.findSuspects(id, r, w, report)
	if e := r.Status().WrongEpoch; e != nil && !w.hasRepaired {
		for _, l := range b.logsOf(id) {
			if l.id == (logID{Partition: e.Partition, Kind: e.Kind}) {
				w.hasRepaired = b.correctEpoch(id, l, e.Offset)
			}
		}
	}
	var left []suspect
	for _, s := range w.suspects {
		rest := b.repairRange(id, r, w, s)
		// Only deletion clears a suspect. A log that was closed for another reason may still be corrupt.
		if s.log.id != raftLogID && r.host.IsDeleted(s.log.id.Partition) {
			w.hasRepaired = w.hasRepaired || s.err != nil // The corrupt data was deleted.
			continue
		}
		left = append(left, rest...)
	}
	w.suspects = left
	if b.ctx.Err() != nil {
		return
	}
	if len(left) == 0 && w.isFullScan {
		b.recordIntact(id)
	}
	if len(left) == 0 && (w.corruptAt == 0 || b.mayReopen(id, r, w) && b.requestReopen(id, r)) {
		r.repair.isBeyondRepair.Store(false)
		delete(b.repairs.work, r)
		return
	}
	w.pause = repairBackoff.Next(w.pause)
	w.retryAt = b.now() + w.pause
	b.fallBack(id, r, w)
}

// findSuspects adds all logs to w.suspects if the member is out of service or a peer has requested
// verification. It also adds the corrupt and unreadable ranges that the scrubber has found.
func (b *Broker) findSuspects(
	id metadata.ReplicaGroupID, r *runner, w *repairWork, report *scrub.Report,
) {
	m := b.Member(id)
	isOut := r.Status().Condition == raftgroup.Corrupt || m != nil && m.hasUnreadable()
	if isOut && w.corruptAt == 0 {
		w.corruptAt, w.isFullScan = b.now()+1, false // Earlier checks are no longer valid.
	}
	if !w.isFullScan && (isOut || b.isVerifyRequested(id)) {
		w.isFullScan, w.suspects = true, nil
		for _, l := range b.logsOf(id) {
			w.suspects = append(w.suspects, suspect{log: l, end: l.end()})
		}
	}
	if len(report.Corrupt)+len(report.Unreadable) == 0 {
		return
	}
	add := func(found suspect) {
		if !slices.ContainsFunc(w.suspects, func(s suspect) bool {
			return s.log.id == found.log.id && s.file == found.file
		}) {
			w.suspects = append(w.suspects, found)
		}
	}
	for _, l := range b.logsOf(id) {
		for _, f := range report.Corrupt {
			if _, ok := l.Holds(f.File); ok {
				add(suspect{log: l, from: f.Offset, end: f.Offset + 1})
			}
		}
		for _, f := range report.Unreadable {
			switch base, ok := l.Holds(f.Path); {
			case !ok || !f.IsPermanent():
			case base >= 0:
				add(suspect{log: l, from: base, end: l.end()})
			default:
				add(suspect{log: l, file: f.Path, err: f.Err})
			}
		}
	}
}

// repairRange verifies a range and repairs its corrupt batches. It returns the parts that remain
// suspect, at most one per segment.
func (b *Broker) repairRange(
	id metadata.ReplicaGroupID, r *runner, w *repairWork, s suspect,
) (left []suspect) {
	if slices.ContainsFunc(b.failuresIn(s.log), func(f scrub.ReadFailure) bool {
		return f.Path == s.file
	}) {
		return []suspect{s}
	}
	for s.from < s.end && b.ctx.Err() == nil {
		done, err := s.log.Scrub(s.from, checkBytes)
		if errors.Is(err, io.EOF) {
			break
		}
		s.from = done.Next
		if err == nil {
			continue
		}
		isLasting := slices.ContainsFunc(b.failuresIn(s.log), scrub.ReadFailure.IsPermanent)
		if errors.Is(err, log.ErrCorrupt) || isLasting {
			// The batch may be intact, and merely contradict a wrong epoch of an earlier batch.
			if r.Status().Condition == raftgroup.Corrupt && b.correctEpoch(id, s.log, s.from) {
				w.hasRepaired = true
				continue
			}
			if err = b.patch(id, r, s, err); err == nil {
				w.hasRepaired = true
				continue
			}
		} else {
			err = nil
		}
		left = append(left, suspect{log: s.log, from: s.from, end: min(done.SegmentEnd, s.end), err: err})
		s.from = done.SegmentEnd
	}
	return left
}

// failuresIn returns the current read failures in a log's directory.
func (b *Broker) failuresIn(l replicaLog) []scrub.ReadFailure {
	return slices.DeleteFunc(b.disk.Scrub.Report().Unreadable, func(f scrub.ReadFailure) bool {
		_, ok := l.Holds(f.Path)
		return !ok
	})
}

// patch repairs the batches at the start of s. It returns cause, the original error, if they are
// not repaired yet.
func (b *Broker) patch(id metadata.ReplicaGroupID, r *runner, s suspect, cause error) error {
	err, peers := errNoPeers, b.peersIn(id)
	if s.log.id == raftLogID { // Peers have different Raft logs, so rewrite this one from memory.
		r.Group().RewriteRaftLog()
		return cause
	}
	// Try each peer as the first source, because its batches may be the only ones that fit.
	for i := range peers {
		order, written := slices.Concat(peers[i:], peers[:i]), 0
		written, err = s.log.Patch(s.from, func(from log.Offset) []byte {
			return b.fetchBatches(order, &batchesRequest{Group: id, Log: s.log.id, From: from})
		})
		if err == nil && written == 0 {
			err = errIntactAgain
		}
		if err == nil {
			b.o.Logger.Warn("corrupt or unreadable batches were repaired from another replica; check the"+
				" disk", zap.Uint32("group", uint32(id)), zap.Int("bytes", written), zap.Error(cause))
			b.countRepair()
			return nil
		}
		if !errors.Is(err, log.ErrNoPatch) {
			break
		}
	}
	if s.err == nil {
		b.o.Logger.Error("corrupt or unreadable batches cannot be repaired now; the repair will be "+
			"retried, and the replica is rebuilt when that is safe", zap.Uint32("group", uint32(id)),
			zap.NamedError("cause", cause), zap.Error(err))
	}
	return cause
}

// correctEpoch repairs a leader epoch that startup has learned from a corrupt batch at or before an
// offset, and reports whether there was one. The member must be out of service.
func (b *Broker) correctEpoch(id metadata.ReplicaGroupID, l replicaLog, at log.Offset) bool {
	if l.id == raftLogID {
		return false
	}
	for _, peer := range b.peersIn(id) {
		isCorrected, err := l.CorrectEpoch(at, func(from log.Offset) []byte {
			return b.fetchBatches([]int32{peer}, &batchesRequest{Group: id, Log: l.id, From: from})
		})
		if err != nil {
			b.o.Logger.Warn("the corrupt leader epoch of a batch cannot be repaired now; the repair "+
				"will be retried", zap.Uint32("group", uint32(id)), zap.String("dir", l.Dir()),
				zap.Error(err))
		} else if isCorrected {
			b.o.Logger.Warn("the corrupt leader epoch of a batch was repaired from another replica; "+
				"check the disk", zap.Uint32("group", uint32(id)), zap.String("dir", l.Dir()))
			b.countRepair()
			return true
		}
	}
	return false
}

func (b *Broker) countRepair() {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	b.repairs.mu.count++
}

var (
	errNoPeers     = errors.New("no broker with another replica can be reached")
	errIntactAgain = errors.New("a second read returned different data")
)

// mayReopen reports whether an out-of-service member whose logs are now intact may be reopened. If
// the corruption is unexplained, reopening is delayed so that a rebuild, the safer remedy, can
// happen first.
func (b *Broker) mayReopen(id metadata.ReplicaGroupID, r *runner, w *repairWork) bool {
	if slices.ContainsFunc(b.logsOf(id), func(l replicaLog) bool { return len(b.failuresIn(l)) > 0 }) {
		return false
	}
	m, pause := b.Member(id), unexplainedPause
	if r.repair.isVerified.Load() {
		pause = reopenedPause
	} else if b.View().IsImpairedForLong(id) {
		pause = neededPause
	}
	return w.hasRepaired || m != nil && m.hasUnreadable() || b.now() >= w.corruptAt+ticksIn(pause) ||
		r.repair.wasCorruptAtOpen.Load() && !r.repair.isVerified.Load()
}

// requestReopen syncs a member's logs and asks the reconciler to reopen it. The segments must hold
// all data first, because the commit journal is replayed only at process startup.
func (b *Broker) requestReopen(id metadata.ReplicaGroupID, r *runner) bool {
	for _, l := range b.logsOf(id) {
		if l.open == nil {
			continue
		}
		if _, err := l.open.Flush(); err != nil {
			return false
		}
	}
	b.o.Logger.Info("the logs of a replica group are intact; reopening them",
		zap.Uint32("group", uint32(id)))
	r.repair.reopens.Store(true)
	b.reconciler.signal()
	return true
}

// fallBack allows the rebuild of a member that cannot be repaired, once another replica is verified
// intact. A member that is still in service keeps serving until the Raft group has a quorum without
// it.
func (b *Broker) fallBack(id metadata.ReplicaGroupID, r *runner, w *repairWork) {
	i := slices.IndexFunc(w.suspects, func(s suspect) bool {
		return s.err != nil && (s.log.id != raftLogID || w.pause == repairBackoff.Max)
	})
	if i < 0 && len(w.suspects) > 0 {
		// Only transient read errors or a Raft log that is being rewritten remain.
		return
	}
	// Verification may have repaired the source, so retry the repair once more before a rebuild.
	isSafe := w.source.isIntact(b.now())
	if !isSafe {
		b.checkSources(id, &w.source)
		if w.source.isIntact(b.now()) {
			w.retryAt = 0
		}
	}
	r.repair.isBeyondRepair.Store(isSafe && w.corruptAt != 0)
	g := b.store.Image().ReplicaGroup(id)
	if isSafe && w.corruptAt == 0 && id != metadata.MetadataGroup && g != nil &&
		b.View().HasQuorumWithout(g, b.o.Node) {
		r.Report(fmt.Errorf("%w: the replica cannot be repaired in place: %w", log.ErrCorrupt,
			w.suspects[i].err))
	}
}

// end returns the offset up to which a log is checked.
func (l replicaLog) end() log.Offset {
	if l.open == nil {
		return math.MaxInt64
	}
	return l.open.End()
}
