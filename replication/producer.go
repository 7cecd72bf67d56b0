package replication

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// logKind says which of a partition's two logs is meant.
type logKind uint8

const (
	visible logKind = iota // the partition log
	staging                // its hidden companion
)

const (
	// producerWindowBatches is how many of a producer's latest batches are known by sequence, as in
	// Kafka (ProducerStateEntry.NUM_BATCHES_TO_RETAIN): a client has at most five in flight.
	producerWindowBatches = 5
	// producerExpirationMs is how long an idle producer id is remembered
	// (producer.id.expiration.ms).
	producerExpirationMs = 24 * 3600 * 1000
	// producersMax bounds the producers remembered per partition. At the bound the quarter that was
	// idle longest is forgotten: to the server they then are new producers.
	producersMax = 100_000
)

// windowEntry is one accepted batch.
type windowEntry struct {
	first, last batch.Sequence
	kind        logKind
	base, end   batch.Offset // in the log of that kind: its first offset and one past its last
	appendMs    clock.UnixMs // log append time that was answered, or -1
	ack         *Ack         // nil once it is known to be done, and for a replayed batch
	replayed    bool         // accepted before the last start
	parted      bool         // only its staged part is there; see completeLocked
}

// producerState is what is known of one producer id.
type producerState struct {
	epoch    batch.ProducerEpoch
	entries  []windowEntry // oldest first, at most producerWindowBatches
	activeMs clock.UnixMs  // time of its last batch
	gate     gateState
	txn      producerTxn
}

// producerTxn is what is known of a producer's transactions in the partition log.
type producerTxn struct {
	open             bool
	first            batch.Offset // of the open one's first record
	markerEnd        batch.Offset // one past its last marker, 0 if there was none
	coordinatorEpoch int32        // of that marker
}

// producerWindow judges sequences. It is a pure structure: its owner is the partition's mutex.
type producerWindow struct {
	byID map[batch.ProducerID]*producerState
	held heldTxns
}

func newProducerWindow() *producerWindow {
	return &producerWindow{byID: map[batch.ProducerID]*producerState{}, held: newHeldTxns()}
}

// judge says what a batch of a producer is: new (nil, nil), a duplicate of an accepted one (entry,
// nil), or refused. It changes nothing; accept does, once the batch is in a log.
//
// The rules are Kafka's (ProducerAppendInfo.checkSequence and appendDataBatch, and
// ProducerStateEntry.findDuplicateBatch): a duplicate equals one of the last five in first and last
// sequence; an unknown producer may begin anywhere; a new epoch begins at zero; otherwise a batch
// follows its predecessor. While a transaction is open, all that its producer sends belongs to it.
func (w *producerWindow) judge(b batch.Batch) (*windowEntry, error) {
	s := w.byID[b.ProducerID()]
	if s == nil {
		return nil, nil
	}
	known, err := s.judge(b)
	if mutant.On(mutant.NoDedupe) && (known == nil || !known.parted) {
		return nil, nil
	}
	if known == nil && err == nil && w.inTxn(b.ProducerID()) && !b.IsTransactional() {
		err = fmt.Errorf("%w: producer %d sent a batch outside of its transaction, which is open",
			ErrInvalidTxnState, b.ProducerID())
	}
	return known, err
}

// inTxn says whether a producer that the window knows has a transaction open.
func (w *producerWindow) inTxn(id batch.ProducerID) bool {
	return w.byID[id].txn.open || w.held.byID[id] != nil
}

// judge looks at epoch and sequence.
func (s *producerState) judge(b batch.Batch) (*windowEntry, error) {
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
		if s.entries[i].first == first && s.entries[i].last == last {
			return &s.entries[i], nil
		}
	}
	want := batch.Sequence(0) // after a marker that has brought the epoch
	if n := len(s.entries); n > 0 {
		before := &s.entries[n-1]
		if before.parted {
			return nil, fmt.Errorf("%w: producer %d epoch %d sent sequence %d; the batch that begins at %d"+
				" is not whole yet, and must be sent again before", ErrOutOfOrderSequence, b.ProducerID(),
				b.ProducerEpoch(), first, before.first)
		}
		want = nextSequence(before.last)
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

// gateOf returns the gate of a producer, nil if the window does not know it.
func (w *producerWindow) gateOf(id batch.ProducerID) *gateState {
	if s := w.byID[id]; s != nil {
		return &s.gate
	}
	return nil
}

// accept remembers a batch that was appended, in its producer's gate as well. dueNow says that a
// staged one has records that were due at once.
func (w *producerWindow) accept(b batch.Batch, e windowEntry, dueNow bool, now clock.UnixMs) {
	s := w.enter(b.ProducerID(), b.ProducerEpoch(), now)
	s.gate.note(e.kind, e.end, dueNow)
	for i := range s.entries {
		if s.entries[i].ack != nil && s.entries[i].ack.IsDone() {
			s.entries[i].ack = nil // The entry itself knows the answer; the channel can go.
		}
	}
	s.entries = append(s.entries, e)
	if over := len(s.entries) - producerWindowBatches; over > 0 {
		s.entries = slices.Delete(s.entries, 0, over)
	}
}

// acceptLocal remembers a batch that a coordinator has appended to the partition log on behalf of a
// producer. It has no sequence, so nobody can repeat it.
func (w *producerWindow) acceptLocal(b batch.Batch, end batch.Offset, now clock.UnixMs) {
	w.enter(b.ProducerID(), b.ProducerEpoch(), now).gate.note(visible, end, false)
}

// acceptMarker remembers the epoch of a marker that was appended.
func (w *producerWindow) acceptMarker(m TxnMarker, now clock.UnixMs) {
	w.enter(m.ProducerID, m.ProducerEpoch, now)
}

// enter notes that something of a producer was appended, and returns its state. A new epoch begins
// without batches.
func (w *producerWindow) enter(
	id batch.ProducerID, epoch batch.ProducerEpoch, now clock.UnixMs,
) *producerState {
	s := w.byID[id]
	if s == nil {
		if len(w.byID) >= producersMax {
			w.forgetIdlest(producersMax / 4)
		}
		s = &producerState{epoch: epoch}
		w.byID[id] = s
	}
	s.enter(epoch, now)
	return s
}

func (s *producerState) enter(epoch batch.ProducerEpoch, now clock.UnixMs) {
	if epoch != s.epoch {
		s.epoch = epoch
		s.entries = s.entries[:0]
	}
	s.activeMs = max(s.activeMs, now)
}

// endParted gives up the batches that are not whole: their transaction has ended, with a marker at
// an offset of the staging log. A replay may meet it after batches that lie behind it.
func (s *producerState) endParted(marker batch.Offset) {
	for i := range s.entries {
		if e := &s.entries[i]; e.kind == staging && e.base < marker {
			e.parted = false
		}
	}
}

// expire forgets producers that were idle for longer than producerExpirationMs. One with an open
// transaction is not idle: a coordinator will end it.
func (w *producerWindow) expire(now clock.UnixMs) (forgotten int) {
	for id, s := range w.byID {
		if now-s.activeMs > producerExpirationMs && !w.inTxn(id) {
			delete(w.byID, id)
			forgotten++
		}
	}
	return forgotten
}

// inFlight reports whether a batch waits for its answer: its retry must be known.
func (s *producerState) inFlight() bool {
	return slices.ContainsFunc(s.entries, func(e windowEntry) bool {
		return e.ack != nil && !e.ack.IsDone()
	})
}

func (w *producerWindow) forgetIdlest(n int) {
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

// windowReplay rebuilds a window from a snapshot and the batches of both logs that follow it. The
// two logs are read one after the other, so a producer's batches do not arrive in the order in
// which they were accepted; finish puts them back into the order of epoch and sequence.
type windowReplay struct {
	window *producerWindow
	// snapshot is where it has begun: batches below its ends are in the window already.
	snapshot snapshotPoint

	// These are the snapshot's, with what follows it.
	lastDeliveryMs clock.UnixMs
	idsFrom        [2]batch.Offset
	heldFrom       batch.Offset
	// transactional says that some of what follows the snapshot in the partition log is.
	transactional bool
}

// newWindowReplay begins without a snapshot.
func newWindowReplay() *windowReplay { return replayFrom(newProducerWindow(), emptyPoint()) }

// resumeReplay begins with a snapshot. The error is errNoSnapshot if the bytes are none.
func resumeReplay(snapshot []byte) (*windowReplay, error) {
	w, at, err := decodeProducers(snapshot)
	if err != nil {
		return nil, err
	}
	return replayFrom(w, at), nil
}

func replayFrom(w *producerWindow, at snapshotPoint) *windowReplay {
	return &windowReplay{
		window: w, snapshot: at,
		lastDeliveryMs: at.lastDeliveryMs, idsFrom: at.idsFrom, heldFrom: at.heldFrom,
	}
}

// add takes a batch header of one log.
func (r *windowReplay) add(kind logKind, b batch.Batch) {
	if b.BaseOffset() >= r.snapshot.ends[kind] {
		r.addToWindow(kind, b)
		if mayHaveIDs(kind, b) {
			r.idsFrom[kind] = min(r.idsFrom[kind], b.BaseOffset())
		}
	}
	if kind == staging && (b.Kind() == batch.KindTransaction || b.EndsElsewhere()) {
		r.heldFrom = min(r.heldFrom, b.BaseOffset())
	}
	if kind == visible && b.IsMarked() {
		r.lastDeliveryMs = max(r.lastDeliveryMs, b.MaxTimestamp())
	}
}

// mayHaveIDs says what a header can of message ids: one of the staging log does not tell.
func mayHaveIDs(kind logKind, b batch.Batch) bool {
	if kind == visible {
		return b.HasMessageIDs()
	}
	return b.Kind() == batch.KindStaged || b.Kind() == batch.KindMessageIDs
}

// addToWindow takes a header that follows the snapshot.
func (r *windowReplay) addToWindow(kind logKind, b batch.Batch) {
	if b.ProducerID() < 0 || kind == staging && isReleased(b) {
		return // A released batch was sent as the held one, and is known as that.
	}
	r.transactional = r.transactional || kind == visible && b.IsTransactional()
	s := r.window.byID[b.ProducerID()]
	if kind == staging && b.IsControl() {
		// The marker in the partition log says how the epoch has risen. If that was lost, the transaction
		// is open there, in the old epoch, and the coordinator writes both again.
		if s != nil {
			s.endParted(b.BaseOffset())
		}
		return
	}
	if s == nil {
		s = &producerState{epoch: b.ProducerEpoch()}
		r.window.byID[b.ProducerID()] = s
	}
	if b.ProducerEpoch() < s.epoch {
		return // Only the current epoch's batches can be retried.
	}
	s.enter(b.ProducerEpoch(), b.MaxTimestamp())
	if b.IsControl() {
		return
	}
	end := b.LastOffset() + 1
	s.gate.note(kind, end, kind == staging)
	if b.BaseSequence() < 0 {
		return // a coordinator's own
	}
	e := windowEntry{
		first: b.BaseSequence(), last: b.LastSequence(), kind: kind,
		base: b.BaseOffset(), end: end, appendMs: -1, replayed: true,
		// One without records was cleaned: it is not its producer's last, or its transaction has ended.
		parted: kind == staging && b.IsParted() && b.Count() > 0,
	}
	if kind == visible && b.TimestampType() == batch.LogAppendTime {
		e.appendMs = b.MaxTimestamp()
	}
	s.entries = append(s.entries, e)
	s.trimReplayed()
}

// trimReplayed keeps memory bounded while one log is read: of each log only the last five can
// matter.
func (s *producerState) trimReplayed() {
	if len(s.entries) < 4*producerWindowBatches {
		return
	}
	s.order()
	s.entries = slices.Delete(s.entries, 0, len(s.entries)-2*producerWindowBatches)
}

// order sorts by sequence with wrap-around.
func (s *producerState) order() {
	slices.SortStableFunc(s.entries, func(a, b windowEntry) int {
		return compareSequences(a.first, b.first)
	})
}

// unite makes one entry of the two parts of a batch, as windowEntry.unite does. The entries are in
// order.
func (s *producerState) unite() {
	whole := s.entries[:0]
	for _, e := range s.entries {
		n := len(whole)
		if n == 0 || whole[n-1].first != e.first {
			whole = append(whole, e)
			continue
		}
		before := &whole[n-1]
		// Of a plain part that was known before, the staging log has the rest.
		isWhole := before.kind != e.kind || !before.parted || !e.parted
		isLonger := before.kind == visible && before.last != e.last
		if isLonger || before.last == e.last && e.kind == visible {
			*before = e
		}
		before.parted = before.parted && !isWhole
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

// finish orders every producer's batches and keeps the last five.
func (r *windowReplay) finish() {
	for _, s := range r.window.byID {
		s.order()
		s.unite()
		if over := len(s.entries) - producerWindowBatches; over > 0 {
			s.entries = slices.Delete(s.entries, 0, over)
		}
	}
}
