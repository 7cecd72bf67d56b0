package producers

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// batchesMax is the number of recent batches that are kept for each producer, as in Kafka
	// (ProducerStateEntry.NUM_BATCHES_TO_RETAIN). A client has at most five in flight.
	batchesMax = 5
	// ExpirationDefault is how long an idle producer ID is remembered by default, as in Kafka
	// (producer.id.expiration.ms).
	ExpirationDefault = 24 * time.Hour
	// producersMax bounds the producers of one partition. At the bound, the quarter that has been idle
	// the longest is evicted. Evicted producers are treated as new.
	producersMax = 100_000
)

// Entry is one accepted batch.
type Entry struct {
	First, Last batch.Sequence
	Kind        progress.LogKind
	Base, End   batch.Offset  // the batch's offset range in that log
	AppendMs    clock.UnixMs  // the log append time in the response, or -1
	Ack         *progress.Ack // nil after completion, and for a replayed batch
	Replayed    bool          // the entry was recovered from a log or snapshot
	IsSplit     bool          // only the staged part is stored; a retry appends the rest
	// PlainFrom is the index of the record from which the plain part of a split batch is missing.
	PlainFrom int32
}

// producer is the state of one producer ID.
type producer struct {
	epoch    batch.ProducerEpoch
	entries  []Entry      // oldest first, at most batchesMax
	activeMs clock.UnixMs // time of its last batch
	gate     Gate
	txn      txnState

	isUnordered bool // see Replay.Sort
	// piece is the base sequence of the latest unfinished piece that a replay has read, or 0.
	piece batch.Sequence
}

// State is the producer state of one partition: the epoch, the recent batches and the open
// transaction of each producer. The partition's mutex guards it.
type State struct {
	byID      map[batch.ProducerID]*producer
	TxnStaged TxnStaged
}

func newState() *State {
	return &State{byID: map[batch.ProducerID]*producer{}, TxnStaged: newTxnStaged()}
}

// Check validates a batch's epoch and sequence. It returns nil for a new batch, the original's
// entry for a retry, or an error. It changes nothing. The caller calls Accept after the append.
//
// The rules are Kafka's (ProducerAppendInfo.checkSequence and appendDataBatch, and
// ProducerStateEntry.findDuplicateBatch):
//   - A retry has the same first and last sequence as one of the last five batches.
//   - An unknown producer may start at any sequence, and a new epoch starts at 0.
//   - Any other batch must directly follow its predecessor.
//   - While a transaction is open, all of the producer's batches must be transactional.
func (ps *State) Check(b batch.Batch) (*Entry, error) {
	s := ps.byID[b.ProducerID()]
	if s == nil {
		return nil, nil
	}
	known, err := s.check(b)
	if known == nil && err == nil && ps.inTxn(b.ProducerID()) && !b.IsTransactional() {
		err = fmt.Errorf("%w: producer %d sent a non-transactional batch while its transaction is open",
			ErrInvalidTxnState, b.ProducerID())
	}
	return known, err
}

// inTxn reports whether a known producer has an open transaction.
func (ps *State) inTxn(id batch.ProducerID) bool {
	return ps.byID[id].txn.open || ps.TxnStaged.byID[id] != nil
}

// check validates a batch's epoch and sequence.
func (s *producer) check(b batch.Batch) (*Entry, error) {
	if b.ProducerEpoch() < s.epoch {
		return nil, fmt.Errorf("%w: producer %d sent epoch %d, the current one is %d",
			ErrInvalidProducerEpoch, b.ProducerID(), b.ProducerEpoch(), s.epoch)
	}
	first, last := b.BaseSequence(), b.LastSequence()
	if b.ProducerEpoch() > s.epoch {
		if first != 0 {
			return nil, fmt.Errorf("%w: producer %d began epoch %d at sequence %d, not 0",
				ErrOutOfOrderSequence, b.ProducerID(), b.ProducerEpoch(), first)
		}
		return nil, nil
	}
	for i := range s.entries {
		if s.entries[i].First == first && s.entries[i].Last == last {
			return &s.entries[i], nil
		}
	}
	want := batch.Sequence(0) // applies if a marker has started the epoch
	if n := len(s.entries); n > 0 {
		before := &s.entries[n-1]
		if before.IsSplit {
			return nil, fmt.Errorf("%w: producer %d epoch %d sent sequence %d; the batch at sequence %d "+
				"is only partly stored, and must be retried first", ErrOutOfOrderSequence, b.ProducerID(),
				b.ProducerEpoch(), first, before.First)
		}
		want = nextSequence(before.Last)
	}
	if first != want {
		return nil, fmt.Errorf("%w: producer %d epoch %d sent sequence %d, expected %d",
			ErrOutOfOrderSequence, b.ProducerID(), b.ProducerEpoch(), first, want)
	}
	return nil, nil
}

// nextSequence wraps from the largest sequence to zero, as Kafka's DefaultRecordBatch does.
func nextSequence(s batch.Sequence) batch.Sequence {
	if s == math.MaxInt32 {
		return 0
	}
	return s + 1
}

// Has reports whether the producer is known.
func (ps *State) Has(id batch.ProducerID) bool { return ps.byID[id] != nil }

// Gate returns the gate of a producer, or nil if the producer is unknown.
func (ps *State) Gate(id batch.ProducerID) *Gate {
	if s := ps.byID[id]; s != nil {
		return &s.gate
	}
	return nil
}

// Accept records an appended batch in its producer's state and gate. dueNow is set if a staged
// batch has records that were due on arrival.
func (ps *State) Accept(b batch.Batch, e Entry, dueNow bool, now clock.UnixMs) {
	s := ps.touch(b.ProducerID(), b.ProducerEpoch(), now)
	s.gate.Track(e.Kind, e.End, dueNow)
	for i := range s.entries {
		if s.entries[i].Ack != nil && s.entries[i].Ack.IsDone() {
			s.entries[i].Ack = nil // The entry alone is enough to respond to a retry.
		}
	}
	s.entries = append(s.entries, e)
	if over := len(s.entries) - batchesMax; over > 0 {
		s.entries = slices.Delete(s.entries, 0, over)
	}
}

// AcceptLocal records a batch that a coordinator has appended to the partition log on behalf of a
// producer. The batch has no sequence, so it needs no entry.
func (ps *State) AcceptLocal(b batch.Batch, end batch.Offset, now clock.UnixMs) {
	ps.touch(b.ProducerID(), b.ProducerEpoch(), now).gate.Track(progress.PartitionLog, end, false)
}

// AcceptMarker remembers the epoch of a marker that was appended.
func (ps *State) AcceptMarker(m TxnMarker, now clock.UnixMs) {
	ps.touch(m.ProducerID, m.ProducerEpoch, now)
}

// touch records activity of a producer, and returns its state. A new epoch discards the entries of
// the old one.
func (ps *State) touch(
	id batch.ProducerID, epoch batch.ProducerEpoch, now clock.UnixMs,
) *producer {
	s := ps.byID[id]
	if s == nil {
		if len(ps.byID) >= producersMax {
			ps.evictIdlest(producersMax / 4)
		}
		s = &producer{epoch: epoch}
		ps.byID[id] = s
	}
	s.touch(epoch, now)
	return s
}

func (s *producer) touch(epoch batch.ProducerEpoch, now clock.UnixMs) {
	if epoch != s.epoch {
		s.epoch, s.piece = epoch, 0
		s.entries = s.entries[:0]
	}
	s.activeMs = max(s.activeMs, now)
}

// abandonSplit stops waiting for the plain parts of split batches, because their transaction has
// ended with a marker at the given staging offset. Entries after the marker are kept, because a
// replay may see them first.
func (s *producer) abandonSplit(marker batch.Offset) {
	for i := range s.entries {
		if e := &s.entries[i]; e.Kind == progress.Staging && e.Base < marker {
			e.IsSplit = false
		}
	}
}

// Expire forgets producers that were idle for longer than keep. One with an open transaction is not
// idle: a coordinator will end it. Nor is one whose batch is not acknowledged yet.
//
// Replicas may use different values. Only the leader checks sequences, and it accepts any sequence
// from a producer that it has forgotten.
func (ps *State) Expire(now clock.UnixMs, keep time.Duration) (forgotten int) {
	for id, s := range ps.byID {
		if now.Sub(s.activeMs) > keep && !ps.inTxn(id) && !s.inFlight() {
			delete(ps.byID, id)
			forgotten++
		}
	}
	return forgotten
}

// inFlight reports whether a batch is not acknowledged yet. The producer must then be kept, so that
// a retry is recognized.
func (s *producer) inFlight() bool {
	return slices.ContainsFunc(s.entries, func(e Entry) bool {
		return e.Ack != nil && !e.Ack.IsDone()
	})
}

func (ps *State) evictIdlest(n int) {
	ids := make([]batch.ProducerID, 0, len(ps.byID))
	for id, s := range ps.byID {
		if !s.inFlight() && !ps.inTxn(id) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b batch.ProducerID) int {
		return cmp.Compare(ps.byID[a].activeMs, ps.byID[b].activeMs)
	})
	for _, id := range ids[:min(n, len(ids))] {
		delete(ps.byID, id)
	}
}

// Result returns the produce response for the batch, which is the same for every retry.
func (e *Entry) Result(logStart batch.Offset) progress.AppendResult {
	r := progress.AppendResult{BaseOffset: e.Base, LogAppendTime: e.AppendMs, LogStart: logStart}
	if e.Kind == progress.Staging {
		r.BaseOffset = -1
	}
	return r
}

// CompleteSplit updates the entry of a staged part after the plain part has been appended. If the
// plain part has all the records, the entry takes its offsets.
func (e *Entry) CompleteSplit(plain batch.Batch) {
	e.IsSplit = false
	if plain.Count() != int(e.End-e.Base) {
		return
	}
	e.Kind, e.Base, e.End = progress.PartitionLog, plain.BaseOffset(), plain.LastOffset()+1
	if plain.TimestampType() == batch.LogAppendTime {
		e.AppendMs = plain.MaxTimestamp()
	}
}

// LastRecords returns the last offset of each producer in one log. Compaction keeps the batch at
// that offset, so that a replay without a snapshot recovers the producer's sequence and epoch.
func (ps *State) LastRecords(kind progress.LogKind) map[batch.ProducerID]compaction.LastRecord {
	last := make(map[batch.ProducerID]compaction.LastRecord, len(ps.byID))
	for id, s := range ps.byID {
		end := s.gate.ends[kind]
		if kind == progress.PartitionLog && len(s.entries) == 0 {
			end = max(end, s.txn.markerEnd) // Only the marker has the current epoch.
		}
		if end > 0 {
			last[id] = compaction.LastRecord{LastOffset: end - 1, Epoch: s.epoch}
		}
	}
	return last
}
