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
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// A broker repairs the corrupt batches of its replicas with those of the other replicas.
// ../scrub/DESIGN.md has the rules.

const (
	// checkBytes is how much of a log is checked while its segments are held.
	checkBytes = 4 << 20
	// repairPauseMax bounds the pause between two attempts, which doubles from a second on.
	repairPauseMax = 8 * time.Second
	// unexplainedPause is how long a member stays damaged if its logs turn out to be intact and no
	// rebuild is possible. After a reopening that has not helped it is reopenedPause.
	unexplainedPause, reopenedPause = 30 * time.Second, 10 * time.Minute
	// neededPause replaces unexplainedPause while the group takes no writes.
	neededPause = 5 * time.Second
)

// repairs is the state of a broker's repairs.
type repairs struct {
	loop
	work map[*runner]*repairWork // belongs to the loop

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// asked has the members that another broker wants verified, and intactUntil how long the last
		// verification of a member counts. Both have an entry for each group at most.
		asked       map[metadata.ReplicaGroupID]bool
		intactUntil map[metadata.ReplicaGroupID]ticks
		count       int64
	}
}

// repairWork is what is under way for one member.
type repairWork struct {
	// suspects are to be checked, and repaired if need be.
	suspects []suspect
	// isWhole says that all bytes outside of the suspects were checked. damagedAt is when the member
	// was found to be out of service, or 0.
	isWhole     bool
	damagedAt   ticks
	hasRepaired bool

	retryAt, pause ticks
	source         sourceCheck
}

// suspect is a range of offsets of one log, or one of its files.
type suspect struct {
	log       replicaLog
	from, end log.Offset
	// file, if not empty, is no segment and has a bad sector. Only a rebuild replaces it.
	file string
	// err says why the range could not be repaired. It is nil before the first attempt, and after an
	// error that passes.
	err error
}

// Repairs returns how many corrupt ranges this process has repaired.
func (b *Broker) Repairs() int64 {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	return b.repairs.mu.count
}

// repair makes one attempt for each member that needs one.
func (b *Broker) repair() {
	report, open := b.disk.Scrub.Report(), map[*runner]bool{}
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		if open[r] = true; !r.healing.reopens.Load() && r.Status().Condition <= group.Damaged {
			b.repairMember(id, r, &report)
		}
	})
	maps.DeleteFunc(b.repairs.work, func(r *runner, _ *repairWork) bool { return !open[r] })
}

func (b *Broker) repairMember(id metadata.ReplicaGroupID, r *runner, report *scrub.Report) {
	w := b.repairs.work[r]
	if w == nil {
		w = &repairWork{}
	}
	if b.repairs.work[r] = w; b.now() < w.retryAt {
		return
	}
	b.findSuspects(id, r, w, report)
	var left []suspect
	for _, s := range w.suspects {
		rest := b.mend(id, r, w, s)
		// A log that was closed for another reason is not known to be intact, and stays a suspect.
		if s.log.id != ownLogID && r.host.IsDeleted(s.log.id.Partition) {
			w.hasRepaired = w.hasRepaired || s.err != nil // The corruption has gone with the topic.
			continue
		}
		left = append(left, rest...)
	}
	if w.suspects = left; b.life.Err() != nil {
		return
	}
	if len(left) == 0 && w.isWhole {
		b.noteIntact(id)
	}
	if len(left) == 0 && (w.damagedAt == 0 || b.mayReopen(id, r, w) && b.askToReopen(id, r)) {
		r.healing.isBeyondRepair.Store(false)
		delete(b.repairs.work, r)
		return
	}
	w.pause = min(max(2*w.pause, ticksIn(time.Second)), ticksIn(repairPauseMax))
	w.retryAt = b.now() + w.pause
	b.fallBack(id, r, w)
}

// findSuspects adds all logs if the member is out of service or is to be verified, and else what
// the scrub has found and what cannot be read.
func (b *Broker) findSuspects(
	id metadata.ReplicaGroupID, r *runner, w *repairWork, report *scrub.Report,
) {
	m := b.Member(id)
	isOut := r.Status().Condition == group.Damaged || m != nil && m.hasUnreadable()
	if isOut && w.damagedAt == 0 {
		w.damagedAt, w.isWhole = b.now()+1, false // What was intact before may not be now.
	}
	if !w.isWhole && (isOut || b.isAskedToVerify(id)) {
		w.isWhole, w.suspects = true, nil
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
			case !ok || !f.IsLasting():
			case base >= 0:
				add(suspect{log: l, from: base, end: l.end()})
			default:
				add(suspect{log: l, file: f.Path, err: f.Err})
			}
		}
	}
}

// mend checks a range and repairs what is corrupt in it. It returns the parts that are left, one
// for each segment at most.
func (b *Broker) mend(
	id metadata.ReplicaGroupID, r *runner, w *repairWork, s suspect,
) (left []suspect) {
	if slices.ContainsFunc(b.failuresIn(s.log), func(f scrub.ReadFailure) bool {
		return f.Path == s.file
	}) {
		return []suspect{s}
	}
	for s.from < s.end && b.life.Err() == nil {
		done, err := s.log.Scrub(s.from, checkBytes)
		if errors.Is(err, io.EOF) {
			break
		}
		if s.from = done.Next; err == nil {
			continue
		}
		isLasting := slices.ContainsFunc(b.failuresIn(s.log), scrub.ReadFailure.IsLasting)
		if errors.Is(err, log.ErrCorrupt) || isLasting {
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

// failuresIn returns the reads that fail in the folder of a log.
func (b *Broker) failuresIn(l replicaLog) []scrub.ReadFailure {
	return slices.DeleteFunc(b.disk.Scrub.Report().Unreadable, func(f scrub.ReadFailure) bool {
		_, ok := l.Holds(f.Path)
		return !ok
	})
}

// patch repairs the batches at which a suspect begins. cause is what is wrong with them.
func (b *Broker) patch(id metadata.ReplicaGroupID, r *runner, s suspect, cause error) error {
	err, peers := errNoPeers, b.peersIn(id)
	if s.log.id == ownLogID { // No other member has its records, but this one has them in memory.
		r.Group().RewriteOwnLog()
		return cause
	}
	// Each peer is the first to be asked once: its batches may be the only ones that fit.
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
			b.repairs.mu.Lock()
			defer b.repairs.mu.Unlock()
			b.repairs.mu.count++
			return nil
		}
		if !errors.Is(err, log.ErrNoPatch) {
			break
		}
	}
	if s.err == nil {
		b.o.Logger.Error("corrupt or unreadable batches cannot be repaired now; this is tried again, and"+
			" the replica is rebuilt when that is safe", zap.Uint32("group", uint32(id)),
			zap.NamedError("cause", cause), zap.Error(err))
	}
	return cause
}

var (
	errNoPeers     = errors.New("no broker with another replica can be reached")
	errIntactAgain = errors.New("a second read has returned other bytes")
)

// mayReopen decides about a member that is out of service, and whose logs are intact now. If
// nothing explains the corruption that it has met, a rebuild is the safer remedy and comes first.
func (b *Broker) mayReopen(id metadata.ReplicaGroupID, r *runner, w *repairWork) bool {
	if slices.ContainsFunc(b.logsOf(id), func(l replicaLog) bool { return len(b.failuresIn(l)) > 0 }) {
		return false
	}
	m, pause := b.Member(id), unexplainedPause
	if r.healing.isVerified.Load() {
		pause = reopenedPause
	} else if b.View().isImpairedForLong(id) {
		pause = neededPause
	}
	return w.hasRepaired || m != nil && m.hasUnreadable() || b.now() >= w.damagedAt+ticksIn(pause) ||
		r.healing.wasDamagedAtOpen.Load() && !r.healing.isVerified.Load()
}

// askToReopen has tend close a member and open it again. The commit journal is replayed only when
// the process starts, so the segments must have everything before.
func (b *Broker) askToReopen(id metadata.ReplicaGroupID, r *runner) bool {
	for _, l := range b.logsOf(id) {
		if l.open == nil {
			continue
		}
		if _, err := l.open.Flush(); err != nil {
			return false
		}
	}
	b.o.Logger.Info("the logs of a replica group are intact; this broker opens them again",
		zap.Uint32("group", uint32(id)))
	r.healing.reopens.Store(true)
	b.tender.nudge()
	return true
}

// fallBack lets a member be rebuilt that cannot be repaired, once another replica is known to be
// intact. A member that is in service stays so until the group can do without it.
func (b *Broker) fallBack(id metadata.ReplicaGroupID, r *runner, w *repairWork) {
	i := slices.IndexFunc(w.suspects, func(s suspect) bool {
		return s.err != nil && (s.log.id != ownLogID || w.pause == ticksIn(repairPauseMax))
	})
	if i < 0 && len(w.suspects) > 0 { // Read errors may pass, and the Raft log is being rewritten.
		return
	}
	// The source may have repaired itself, so one more attempt follows its verification.
	isSafe := w.source.isIntact(b.now()) || mutant.On(mutant.SourceUnverified)
	if !isSafe {
		if b.checkSources(id, &w.source); w.source.isIntact(b.now()) {
			w.retryAt = 0
		}
	}
	r.healing.isBeyondRepair.Store(isSafe && w.damagedAt != 0)
	g := b.store.Image().ReplicaGroup(id)
	if isSafe && w.damagedAt == 0 && id != metadata.MetadataGroup && g != nil &&
		b.View().goesOnWithout(g, b.o.Node) {
		r.Report(fmt.Errorf("%w: it cannot be repaired in place: %w", log.ErrCorrupt, w.suspects[i].err))
	}
}

// end returns the offset up to which a log is checked.
func (l replicaLog) end() log.Offset {
	if l.open == nil {
		return math.MaxInt64
	}
	return l.open.End()
}
