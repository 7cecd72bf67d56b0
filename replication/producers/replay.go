package producers

import (
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Replay rebuilds the producer state from a snapshot and the later batches of both logs. The logs
// are read one after the other, so a producer's batches arrive out of order. Finish sorts them by
// sequence again.
type Replay struct {
	State *State
	// Snapshot describes the starting point. State already includes the batches below its Ends.
	Snapshot SnapshotInfo

	// These fields start with the snapshot's values, and are updated by the replayed batches.
	LastDeliveryMs clock.UnixMs
	IDsFrom        [2]batch.Offset
	TxnStagedFrom  batch.Offset
	// Transactional is set if the partition log has a transactional batch after the snapshot.
	Transactional bool

	unordered []*producer // the producers changed by ApplyCommitted since the last Sort
}

// NewReplay starts a replay without a snapshot.
func NewReplay() *Replay { return replayFrom(newState(), emptySnapshotInfo()) }

// ResumeReplay starts a replay from a snapshot. It ignores a snapshot that it cannot decode: the
// snapshot is derived from the logs, so corruption only makes the replay longer.
func ResumeReplay(snapshot []byte) *Replay {
	ps, at, err := decodeSnapshot(snapshot)
	if err != nil {
		return NewReplay()
	}
	return replayFrom(ps, at)
}

func replayFrom(ps *State, at SnapshotInfo) *Replay {
	return &Replay{
		State: ps, Snapshot: at,
		LastDeliveryMs: at.LastDeliveryMs, IDsFrom: at.IDsFrom, TxnStagedFrom: at.TxnStagedFrom,
	}
}

// Add replays the next batch header of one log.
func (r *Replay) Add(kind progress.LogKind, b batch.Batch) {
	if b.BaseOffset() >= r.Snapshot.Ends[kind] {
		r.addToState(kind, b)
		if mayHaveIDs(kind, b) {
			r.IDsFrom[kind] = min(r.IDsFrom[kind], b.BaseOffset())
		}
	}
	if kind == progress.Staging && (b.Kind() == batch.KindTransaction || b.Supersedes()) {
		r.TxnStagedFrom = min(r.TxnStagedFrom, b.BaseOffset())
	}
	if kind == progress.PartitionLog && b.IsDelivery() {
		r.LastDeliveryMs = max(r.LastDeliveryMs, b.MaxTimestamp())
	}
}

// mayHaveIDs reports whether a batch may have message IDs. For the staging log the header does not
// tell, so the result errs towards true.
func mayHaveIDs(kind progress.LogKind, b batch.Batch) bool {
	if kind == progress.PartitionLog {
		return b.HasMessageIDs()
	}
	return b.Kind() == batch.KindStaged || b.Kind() == batch.KindMessageIDs
}

// addToState applies the header of a batch that the snapshot does not cover.
func (r *Replay) addToState(kind progress.LogKind, b batch.Batch) {
	if b.ProducerID() < 0 || kind == progress.Staging && isReleased(b) {
		// A batch that a commit has released is already known by its txn-staged original.
		return
	}
	r.Transactional = r.Transactional || kind == progress.PartitionLog && b.IsTransactional()
	s := r.State.byID[b.ProducerID()]
	if kind == progress.Staging && b.IsControl() {
		// Only the marker in the partition log raises the epoch. If a crash lost that marker, the
		// transaction is still open there in the old epoch, and the coordinator writes both markers
		// again.
		if s != nil {
			s.abandonSplit(b.BaseOffset())
		}
		return
	}
	if s == nil {
		s = &producer{epoch: b.ProducerEpoch()}
		r.State.byID[b.ProducerID()] = s
	}
	if b.ProducerEpoch() < s.epoch {
		return // Only the current epoch's batches can be retried.
	}
	s.touch(b.ProducerEpoch(), b.MaxTimestamp())
	if b.IsControl() {
		return
	}
	end := b.LastOffset() + 1
	s.gate.Track(kind, end, kind == progress.Staging)
	if piece := b.BaseSequence(); piece < 0 {
		// The batch is an unfinished piece of a split batch, or a coordinator wrote it.
		if s.piece == 0 || compareSequences(piece.Unfinished(), s.piece.Unfinished()) > 0 {
			s.piece = piece
		}
		return
	}
	e := Entry{
		First: b.BaseSequence(), Last: b.LastSequence(), Kind: kind,
		Base: b.BaseOffset(), End: end, AppendMs: -1, Replayed: true,
		// Cleaning empties a split batch only if it is not its producer's last batch, or if its
		// transaction has ended. No retry will complete it.
		IsSplit: kind == progress.Staging && b.IsSplit() && b.Count() > 0,
	}
	if kind == progress.PartitionLog && b.TimestampType() == batch.LogAppendTime {
		e.AppendMs = b.MaxTimestamp()
	}
	s.entries = append(s.entries, e)
	s.trimReplayed()
}

// Finish orders every producer's batches and keeps the last five.
func (r *Replay) Finish() {
	for _, s := range r.State.byID {
		s.finish()
	}
}

// ApplyCommitted is the form of Add that a follower uses. The batch has just been committed, so its
// producer counts as active now, whatever the record timestamps say.
func (r *Replay) ApplyCommitted(kind progress.LogKind, b batch.Batch, now clock.UnixMs) {
	ps := r.State
	if id := b.ProducerID(); id >= 0 && len(ps.byID) >= producersMax && !ps.Has(id) {
		ps.evictIdlest(producersMax / 4)
	}
	r.Add(kind, b)
	s := ps.byID[b.ProducerID()]
	if s == nil || b.BaseOffset() < r.Snapshot.Ends[kind] {
		return
	}
	s.activeMs = now
	if !s.isUnordered {
		s.isUnordered, r.unordered = true, append(r.unordered, s)
	}
}

// Sort is like Finish, for the producers that ApplyCommitted has changed. It is called when both
// logs are applied up to the same commit.
func (r *Replay) Sort() {
	for _, s := range r.unordered {
		s.finish()
		s.isUnordered = false
	}
	clear(r.unordered)
	r.unordered = r.unordered[:0]
}

func (s *producer) finish() {
	s.sort()
	s.mergeParts()
	if n := len(s.entries); n > 0 && s.piece < 0 {
		e, next := &s.entries[n-1], s.piece.Unfinished()
		if e.IsSplit && compareSequences(next, e.First) > 0 && compareSequences(next, e.Last) <= 0 {
			e.PlainFrom = max(e.PlainFrom, int32(next-e.First)&math.MaxInt32)
		}
	}
	s.piece = 0
	if over := len(s.entries) - batchesMax; over > 0 {
		s.entries = slices.Delete(s.entries, 0, over)
	}
}

// trimReplayed bounds the memory during a replay. Only the last five batches of each log can
// matter.
func (s *producer) trimReplayed() {
	if len(s.entries) < 4*batchesMax {
		return
	}
	s.sort()
	s.entries = slices.Delete(s.entries, 0, len(s.entries)-2*batchesMax)
}

// sort sorts by sequence with wrap-around.
func (s *producer) sort() {
	slices.SortStableFunc(s.entries, func(a, b Entry) int {
		return compareSequences(a.First, b.First)
	})
}

// mergeParts merges the entries of the two parts of a split batch, as Entry.CompleteSplit does. The
// entries must be sorted.
func (s *producer) mergeParts() {
	merged := s.entries[:0]
	for _, e := range s.entries {
		n := len(merged)
		if n == 0 || merged[n-1].First != e.First {
			merged = append(merged, e)
			continue
		}
		before := &merged[n-1]
		// The second part is in the staging log too if all of its records were duplicates.
		isComplete := before.Kind != e.Kind || !before.IsSplit || !e.IsSplit
		isLonger := before.Kind == progress.PartitionLog && before.Last != e.Last
		if isLonger || before.Last == e.Last && e.Kind == progress.PartitionLog {
			*before = e
		}
		before.IsSplit = before.IsSplit && !isComplete
	}
	s.entries = merged
}

// compareSequences orders two sequence numbers of one epoch. They wrap around at 2^31, so the
// result is valid if they are less than 2^30 apart.
func compareSequences(a, b batch.Sequence) int {
	switch d := uint32(a-b) & math.MaxInt32; {
	case d == 0:
		return 0
	case d < 1<<30:
		return 1
	default:
		return -1
	}
}
