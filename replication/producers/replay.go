package producers

import (
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Replay rebuilds a window from a snapshot and the batches of both logs that follow it. The
// two logs are read one after the other, so a producer's batches do not arrive in the order in
// which they were accepted; Finish puts them back into the order of epoch and sequence.
type Replay struct {
	Window *Window
	// Snapshot is where it has begun: batches below its ends are in the window already.
	Snapshot Point

	// These are the snapshot's, with what follows it.
	LastDeliveryMs clock.UnixMs
	IDsFrom        [2]batch.Offset
	TxnStagedFrom  batch.Offset
	// Transactional says that some of what follows the snapshot in the partition log is.
	Transactional bool

	unordered []*state // that Follow has touched since the last Order
}

// NewReplay begins without a snapshot.
func NewReplay() *Replay { return replayFrom(newWindow(), emptyPoint()) }

// ResumeReplay begins with a snapshot, or without one if the bytes are none: it is derived from the
// logs, so damage to it costs a longer replay and nothing more.
func ResumeReplay(snapshot []byte) *Replay {
	w, at, err := decodeSnapshot(snapshot)
	if err != nil {
		return NewReplay()
	}
	return replayFrom(w, at)
}

func replayFrom(w *Window, at Point) *Replay {
	return &Replay{
		Window: w, Snapshot: at,
		LastDeliveryMs: at.LastDeliveryMs, IDsFrom: at.IDsFrom, TxnStagedFrom: at.TxnStagedFrom,
	}
}

// Add takes a batch header of one log.
func (r *Replay) Add(kind progress.LogKind, b batch.Batch) {
	if b.BaseOffset() >= r.Snapshot.Ends[kind] {
		r.addToWindow(kind, b)
		if mayHaveIDs(kind, b) {
			r.IDsFrom[kind] = min(r.IDsFrom[kind], b.BaseOffset())
		}
	}
	if kind == progress.Staging && (b.Kind() == batch.KindTransaction || b.EndsElsewhere()) {
		r.TxnStagedFrom = min(r.TxnStagedFrom, b.BaseOffset())
	}
	if kind == progress.Visible && b.IsMarked() {
		r.LastDeliveryMs = max(r.LastDeliveryMs, b.MaxTimestamp())
	}
}

// mayHaveIDs says what a header can of message ids: one of the staging log does not tell.
func mayHaveIDs(kind progress.LogKind, b batch.Batch) bool {
	if kind == progress.Visible {
		return b.HasMessageIDs()
	}
	return b.Kind() == batch.KindStaged || b.Kind() == batch.KindMessageIDs
}

// addToWindow takes a header that follows the snapshot.
func (r *Replay) addToWindow(kind progress.LogKind, b batch.Batch) {
	if b.ProducerID() < 0 || kind == progress.Staging && IsReleased(b) {
		return // A released batch was sent as the txn-staged one, and is known as that.
	}
	r.Transactional = r.Transactional || kind == progress.Visible && b.IsTransactional()
	s := r.Window.byID[b.ProducerID()]
	if kind == progress.Staging && b.IsControl() {
		// The marker in the partition log says how the epoch has risen. If that was lost, the transaction
		// is open there, in the old epoch, and the coordinator writes both again.
		if s != nil {
			s.endParted(b.BaseOffset())
		}
		return
	}
	if s == nil {
		s = &state{epoch: b.ProducerEpoch()}
		r.Window.byID[b.ProducerID()] = s
	}
	if b.ProducerEpoch() < s.epoch {
		return // Only the current epoch's batches can be retried.
	}
	s.enter(b.ProducerEpoch(), b.MaxTimestamp())
	if b.IsControl() {
		return
	}
	end := b.LastOffset() + 1
	s.gate.Note(kind, end, kind == progress.Staging)
	if b.BaseSequence() < 0 {
		return // a coordinator's own
	}
	e := Entry{
		First: b.BaseSequence(), Last: b.LastSequence(), Kind: kind,
		Base: b.BaseOffset(), End: end, AppendMs: -1, Replayed: true,
		// One without records was cleaned: it is not its producer's last, or its transaction has ended.
		Parted: kind == progress.Staging && b.IsParted() && b.Count() > 0,
	}
	if kind == progress.Visible && b.TimestampType() == batch.LogAppendTime {
		e.AppendMs = b.MaxTimestamp()
	}
	s.entries = append(s.entries, e)
	s.trimReplayed()
}

// Finish orders every producer's batches and keeps the last five.
func (r *Replay) Finish() {
	for _, s := range r.Window.byID {
		s.finish()
	}
}

// Follow is Add for a replica that follows its leader: the batch has just been committed, so its
// producer is active now, whatever times it gives its records.
func (r *Replay) Follow(kind progress.LogKind, b batch.Batch, now clock.UnixMs) {
	w := r.Window
	if id := b.ProducerID(); id >= 0 && len(w.byID) >= producersMax && !w.Knows(id) {
		w.forgetIdlest(producersMax / 4)
	}
	r.Add(kind, b)
	s := w.byID[b.ProducerID()]
	if s == nil || b.BaseOffset() < r.Snapshot.Ends[kind] {
		return
	}
	s.activeMs = now
	if !s.isUnordered {
		s.isUnordered, r.unordered = true, append(r.unordered, s)
	}
}

// Order is Finish for the producers that Follow has touched. It comes when both logs are followed
// to the ends of one moment.
func (r *Replay) Order() {
	for _, s := range r.unordered {
		s.finish()
		s.isUnordered = false
	}
	clear(r.unordered)
	r.unordered = r.unordered[:0]
}

func (s *state) finish() {
	s.order()
	s.unite()
	if over := len(s.entries) - batchesMax; over > 0 {
		s.entries = slices.Delete(s.entries, 0, over)
	}
}

// trimReplayed keeps memory bounded while one log is read: of each log only the last five can
// matter.
func (s *state) trimReplayed() {
	if len(s.entries) < 4*batchesMax {
		return
	}
	s.order()
	s.entries = slices.Delete(s.entries, 0, len(s.entries)-2*batchesMax)
}

// order sorts by sequence with wrap-around.
func (s *state) order() {
	slices.SortStableFunc(s.entries, func(a, b Entry) int {
		return compareSequences(a.First, b.First)
	})
}

// unite makes one entry of the two parts of a batch, as Entry.Unite does. The entries are in
// order.
func (s *state) unite() {
	whole := s.entries[:0]
	for _, e := range s.entries {
		n := len(whole)
		if n == 0 || whole[n-1].First != e.First {
			whole = append(whole, e)
			continue
		}
		before := &whole[n-1]
		// Of a plain part that was known before, the staging log has the rest.
		isWhole := before.Kind != e.Kind || !before.Parted || !e.Parted
		isLonger := before.Kind == progress.Visible && before.Last != e.Last
		if isLonger || before.Last == e.Last && e.Kind == progress.Visible {
			*before = e
		}
		before.Parted = before.Parted && !isWhole
	}
	s.entries = whole
}

// compareSequences orders two sequences of one epoch that are less than 2^30 apart: sequences count
// modulo 2^31, and the one that is reached from the other by the shorter way up comes later.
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
