package producers

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// batchesMax is how many of a producer's latest batches are known by sequence, as in
	// Kafka (ProducerStateEntry.NUM_BATCHES_TO_RETAIN): a client has at most five in flight.
	batchesMax = 5
	// ExpirationMs is how long an idle producer id is remembered
	// (producer.id.expiration.ms).
	ExpirationMs = 24 * 3600 * 1000
	// producersMax bounds the producers remembered per partition. At the bound the quarter that was
	// idle longest is forgotten: to the server they then are new producers.
	producersMax = 100_000
)

// Entry is one accepted batch.
type Entry struct {
	First, Last batch.Sequence
	Kind        progress.LogKind
	Base, End   batch.Offset  // in the log of that kind: its first offset and one past its last
	AppendMs    clock.UnixMs  // log append time that was answered, or -1
	Ack         *progress.Ack // nil once it is known to be done, and for a replayed batch
	Replayed    bool          // accepted before the last start
	Parted      bool          // only its staged part is there; its retry brings the rest
}

// state is what is known of one producer id.
type state struct {
	epoch    batch.ProducerEpoch
	entries  []Entry      // oldest first, at most batchesMax
	activeMs clock.UnixMs // time of its last batch
	gate     Gate
	txn      txnState

	isUnordered bool // see Replay.Order
}

// Window judges sequences. It is a pure structure: its owner is the partition's mutex.
type Window struct {
	byID      map[batch.ProducerID]*state
	TxnStaged TxnStaged
}

func newWindow() *Window {
	return &Window{byID: map[batch.ProducerID]*state{}, TxnStaged: newTxnStaged()}
}

// Judge says what a batch of a producer is: new (nil, nil), a duplicate of an accepted one (entry,
// nil), or refused. It changes nothing; Accept does, once the batch is in a log.
//
// The rules are Kafka's (ProducerAppendInfo.checkSequence and appendDataBatch, and
// ProducerStateEntry.findDuplicateBatch): a duplicate equals one of the last five in first and last
// sequence; an unknown producer may begin anywhere; a new epoch begins at zero; otherwise a batch
// follows its predecessor. While a transaction is open, all that its producer sends belongs to it.
func (w *Window) Judge(b batch.Batch) (*Entry, error) {
	s := w.byID[b.ProducerID()]
	if s == nil {
		return nil, nil
	}
	known, err := s.judge(b)
	if mutant.On(mutant.NoDedupe) && (known == nil || !known.Parted) {
		return nil, nil
	}
	if known == nil && err == nil && w.inTxn(b.ProducerID()) && !b.IsTransactional() {
		err = fmt.Errorf("%w: producer %d sent a batch outside of its transaction, which is open",
			ErrInvalidTxnState, b.ProducerID())
	}
	return known, err
}

// inTxn says whether a producer that the window knows has a transaction open.
func (w *Window) inTxn(id batch.ProducerID) bool {
	return w.byID[id].txn.open || w.TxnStaged.byID[id] != nil
}

// judge looks at epoch and sequence.
func (s *state) judge(b batch.Batch) (*Entry, error) {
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
	want := batch.Sequence(0) // after a marker that has brought the epoch
	if n := len(s.entries); n > 0 {
		before := &s.entries[n-1]
		if before.Parted {
			return nil, fmt.Errorf("%w: producer %d epoch %d sent sequence %d; the batch that begins at %d"+
				" is not whole yet, and must be sent again before", ErrOutOfOrderSequence, b.ProducerID(),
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

// Knows says whether anything is remembered of a producer.
func (w *Window) Knows(id batch.ProducerID) bool { return w.byID[id] != nil }

// Gate returns the gate of a producer, nil if the window does not know it.
func (w *Window) Gate(id batch.ProducerID) *Gate {
	if s := w.byID[id]; s != nil {
		return &s.gate
	}
	return nil
}

// Accept remembers a batch that was appended, in its producer's gate as well. dueNow says that a
// staged one has records that were due at once.
func (w *Window) Accept(b batch.Batch, e Entry, dueNow bool, now clock.UnixMs) {
	s := w.enter(b.ProducerID(), b.ProducerEpoch(), now)
	s.gate.Note(e.Kind, e.End, dueNow)
	for i := range s.entries {
		if s.entries[i].Ack != nil && s.entries[i].Ack.IsDone() {
			s.entries[i].Ack = nil // The entry itself knows the answer; the channel can go.
		}
	}
	s.entries = append(s.entries, e)
	if over := len(s.entries) - batchesMax; over > 0 {
		s.entries = slices.Delete(s.entries, 0, over)
	}
}

// AcceptLocal remembers a batch that a coordinator has appended to the partition log on behalf of a
// producer. It has no sequence, so nobody can repeat it.
func (w *Window) AcceptLocal(b batch.Batch, end batch.Offset, now clock.UnixMs) {
	w.enter(b.ProducerID(), b.ProducerEpoch(), now).gate.Note(progress.Visible, end, false)
}

// AcceptMarker remembers the epoch of a marker that was appended.
func (w *Window) AcceptMarker(m TxnMarker, now clock.UnixMs) {
	w.enter(m.ProducerID, m.ProducerEpoch, now)
}

// enter notes that something of a producer was appended, and returns its state. A new epoch begins
// without batches.
func (w *Window) enter(
	id batch.ProducerID, epoch batch.ProducerEpoch, now clock.UnixMs,
) *state {
	s := w.byID[id]
	if s == nil {
		if len(w.byID) >= producersMax {
			w.forgetIdlest(producersMax / 4)
		}
		s = &state{epoch: epoch}
		w.byID[id] = s
	}
	s.enter(epoch, now)
	return s
}

func (s *state) enter(epoch batch.ProducerEpoch, now clock.UnixMs) {
	if epoch != s.epoch {
		s.epoch = epoch
		s.entries = s.entries[:0]
	}
	s.activeMs = max(s.activeMs, now)
}

// endParted gives up the batches that are not whole: their transaction has ended, with a marker at
// an offset of the staging log. A replay may meet it after batches that lie behind it.
func (s *state) endParted(marker batch.Offset) {
	for i := range s.entries {
		if e := &s.entries[i]; e.Kind == progress.Staging && e.Base < marker {
			e.Parted = false
		}
	}
}

// Expire forgets producers that were idle for longer than ExpirationMs. One with an open
// transaction is not idle: a coordinator will end it.
func (w *Window) Expire(now clock.UnixMs) (forgotten int) {
	for id, s := range w.byID {
		if now-s.activeMs > ExpirationMs && !w.inTxn(id) {
			delete(w.byID, id)
			forgotten++
		}
	}
	return forgotten
}

// inFlight reports whether a batch waits for its answer: its retry must be known.
func (s *state) inFlight() bool {
	return slices.ContainsFunc(s.entries, func(e Entry) bool {
		return e.Ack != nil && !e.Ack.IsDone()
	})
}

func (w *Window) forgetIdlest(n int) {
	ids := make([]batch.ProducerID, 0, len(w.byID))
	for id, s := range w.byID {
		if !s.inFlight() && !w.inTxn(id) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b batch.ProducerID) int {
		return cmp.Compare(w.byID[a].activeMs, w.byID[b].activeMs)
	})
	for _, id := range ids[:min(n, len(ids))] {
		delete(w.byID, id)
	}
}

// Result is the answer that a batch gets, the first time and every time after.
func (e *Entry) Result(logStart batch.Offset) progress.AppendResult {
	r := progress.AppendResult{BaseOffset: e.Base, LogAppendTime: e.AppendMs, LogStart: logStart}
	if e.Kind == progress.Staging {
		r.BaseOffset = -1
	}
	return r
}

// Unite makes the entry of a staged part that of the whole batch. If the partition log has all
// records, it has their offsets.
func (e *Entry) Unite(plain batch.Batch) {
	e.Parted = false
	if plain.Count() != int(e.End-e.Base) {
		return
	}
	e.Kind, e.Base, e.End = progress.Visible, plain.BaseOffset(), plain.LastOffset()+1
	if plain.TimestampType() == batch.LogAppendTime {
		e.AppendMs = plain.MaxTimestamp()
	}
}

// LastRecords returns how far the batches of each producer reach in one of the logs. Compaction
// leaves the last one of each, so that a window which is rebuilt without a snapshot knows its
// sequence, or its epoch.
func (w *Window) LastRecords(kind progress.LogKind) map[batch.ProducerID]compaction.LastRecord {
	last := make(map[batch.ProducerID]compaction.LastRecord, len(w.byID))
	for id, s := range w.byID {
		end := s.gate.ends[kind]
		if kind == progress.Visible && len(s.entries) == 0 {
			end = max(end, s.txn.markerEnd) // of its epoch there is nothing but the marker
		}
		if end > 0 {
			last[id] = compaction.LastRecord{LastOffset: end - 1, Epoch: s.epoch}
		}
	}
	return last
}
