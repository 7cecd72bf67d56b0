package replication

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer"
)

// heldTxns are the open transactions that hold records in the staging log, by their producer. What
// they are follows from that log alone, whatever the partition log and the epochs say.
type heldTxns struct {
	byID  map[batch.ProducerID]*heldTxn
	waits int64 // of all of them
	names int   // likewise; at most heldNamesMax
}

func newHeldTxns() heldTxns { return heldTxns{byID: map[batch.ProducerID]*heldTxn{}} }

// heldTxn is what one transaction holds.
type heldTxn struct {
	epoch   batch.ProducerEpoch
	batches []batch.Offset // base offsets; at most heldBatchesMax
	// released is how many of them were appended again as staged ones: the transaction is being
	// committed.
	released int
	waits    int64 // records that will wait for their times if it commits, but for those released
	// names are the hashes of the ids that it takes or cancels, unless they were too many.
	names   map[uint64]struct{}
	anyName bool
}

// heldBatchesMax bounds the batches that one transaction holds in a partition: 8 MiB of offsets.
const heldBatchesMax = 1 << 20

// add takes the next batch of the staging log, of whose records so many wait.
func (h *heldTxns) add(b batch.Batch, waits int64) {
	id := b.ProducerID()
	t := h.byID[id]
	switch {
	case b.Kind() == batch.KindTransaction && b.IsControl():
		h.end(id)
	case b.Kind() == batch.KindTransaction && b.Count() > 0:
		if t == nil || t.epoch < b.ProducerEpoch() {
			// The epoch rises with a marker. In periodic mode a power cut can take one that was answered,
			// and what it said of this transaction: it must not share the fate of the next.
			h.end(id)
			t = &heldTxn{epoch: b.ProducerEpoch()}
			h.byID[id] = t
		}
		t.batches = append(t.batches, b.BaseOffset())
		h.count(t, waits)
	case isReleased(b) && t != nil:
		t.released = int(b.BaseSequence()) + 1 // see timer.Release
		h.count(t, -waits)
	}
}

// end forgets the transaction of a producer, if it has one.
func (h *heldTxns) end(id batch.ProducerID) {
	if t := h.byID[id]; t != nil {
		h.count(t, -t.waits)
		h.names -= len(t.names)
		delete(h.byID, id)
	}
}

func (h *heldTxns) count(t *heldTxn, waits int64) {
	t.waits += waits
	h.waits += waits
}

// isReleased says whether a batch of the staging log was held before.
func isReleased(b batch.Batch) bool {
	return b.Kind() == batch.KindStaged && b.IsTransactional()
}

// from returns where the first of the transactions begins in the staging log.
func (h *heldTxns) from() batch.Offset {
	from := timer.NoneOpen
	for _, t := range h.byID {
		from = min(from, t.batches[0])
	}
	return from
}

// next returns the batch that is released next; ok is false if all are.
func (h *heldTxns) next(id batch.ProducerID) (base batch.Offset, released int, ok bool) {
	t := h.byID[id]
	if t == nil || t.released >= len(t.batches) {
		return 0, 0, false
	}
	return t.batches[t.released], t.released, true
}

// batches returns how many the transaction of a producer has in the staging log; 0: there is none.
func (h *heldTxns) batches(id batch.ProducerID) int {
	if t := h.byID[id]; t != nil {
		return len(t.batches)
	}
	return 0
}

// unreleased yields producer and base offset of each batch that is still to be released.
func (h *heldTxns) unreleased() iter.Seq2[batch.ProducerID, batch.Offset] {
	return func(yield func(batch.ProducerID, batch.Offset) bool) {
		for id, t := range h.byID {
			for _, base := range t.batches[t.released:] {
				if !yield(id, base) {
					return
				}
			}
		}
	}
}

// addWaiting counts records of an open transaction that a header alone did not tell of.
func (h *heldTxns) addWaiting(id batch.ProducerID, waits int64) { h.count(h.byID[id], waits) }

// waiting returns how many records will wait for their times if all transactions commit.
func (h *heldTxns) waiting() int64 { return h.waits }

// errUnreleased means that a transaction that commits holds more since it was looked at.
var errUnreleased = errors.New("a transaction has batches that were not released")

// releaseMax is how long one marker may be busy with what its transaction holds: who writes it may
// have to stop.
const releaseMax = 2 * time.Second

// release appends again what the producer's transaction holds, as staged batches, which wait for
// their times from now on. Wherever it is cut off, the next call goes on: a coordinator repeats its
// marker until it is answered.
func (p *Partition) release(m TxnMarker) error {
	return p.releaseWhile(m.ProducerID, p.node.Clock.Elapsed(), func(batch.Batch) (bool, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		return true, p.mu.window.judgeMarker(m)
	})
}

// releaseWhile releases the held batches of a producer in their order, as long as they are meant.
func (p *Partition) releaseWhile(
	id batch.ProducerID, began time.Duration, isMeant func(held batch.Batch) (bool, error),
) error {
	for {
		p.mu.Lock()
		base, released, ok := p.mu.window.held.next(id)
		p.mu.Unlock()
		if !ok {
			return nil
		}
		held, err := readHeld(p.logOf(staging), base)
		if err != nil {
			return p.readError(err)
		}
		if ok, err := isMeant(held); !ok || err != nil {
			return err
		}
		if p.node.Clock.Elapsed()-began > releaseMax {
			return fmt.Errorf("%w: %d batches of producer %d are staged in partition %s; repeat the marker",
				ErrReleasing, released, id, p.Name())
		}
		if err := p.releaseEarlier(held, began); err != nil {
			return err
		}
		err = p.releaseBatch(id, base, released)
		if err != nil && !errors.Is(err, timer.ErrFenced) {
			return err
		}
	}
}

// releaseBatch releases one batch. The error is timer.ErrFenced if somebody else has done it, or it
// has to be tried again.
func (p *Partition) releaseBatch(id batch.ProducerID, base batch.Offset, released int) error {
	defer p.names.begin()()
	now, line := p.node.Clock.Stamp()
	r, unlock, err := p.releaseNamed(base, timer.Commit{
		Now: now, Released: released, Line: line, Late: p.node.Clock.Late,
	})
	if err != nil {
		return err
	}
	defer unlock()
	if len(r.ids) > 0 {
		if err := p.awaitIDRoom(context.Background()); err != nil { // or until the partition closes
			return err
		}
	}
	isNext := func() bool {
		at, _, ok := p.mu.window.held.next(id)
		// The clock may have stepped while this waited for names or memory. Then what it would have
		// brought forward was put off already, but for this batch: it is made anew.
		_, lineNow := p.node.Clock.Stamp()
		return ok && at == base && lineNow == line
	}
	_, err = sink{p}.append(staging, r.batch, isNext, func(base, end batch.Offset) {
		p.mu.window.held.add(r.batch, r.info.Waits())
		p.stage.Load().schedule.Fence(end, r.info.IDs)
		p.mu.arriving.add(end, r.info.Waits())
		p.noteDoubtedLocked(&r.info)
		if len(r.ids) > 0 {
			p.noteIDsLocked(r.ids, staging, base, end, clock.ToMs(p.node.Clock.Now()))
		}
		if r.info.Elsewhere {
			p.tellLaterLocked(r.batch, base, waiting{need: end, ack: newAck(AppendResult{})})
		}
	})
	return err
}

// releaseNamed makes the staged batch that a held one becomes. What it names means something from
// now on in all partitions of the topic: they accept none of it until unlock is called.
func (p *Partition) releaseNamed(
	base batch.Offset, c timer.Commit,
) (r release, unlock func(), err error) {
	r, err = releaseOf(p.logOf(staging), base, c)
	if err != nil {
		return r, nil, p.readError(err)
	}
	others := p.names.others()
	if others == nil || len(r.info.IDs) == 0 {
		return r, func() {}, nil
	}
	how := &produced{}
	if how.names, err = stagedNames(r.batch); err != nil {
		return r, nil, p.readError(err)
	}
	if unlock, err = p.lockNames(context.Background(), r.batch, how); err != nil {
		return r, nil, err
	}
	if c.Elsewhere = placesOf(how.names.elsewhere); c.Elsewhere != nil {
		if r, err = releaseOf(p.logOf(staging), base, c); err != nil {
			unlock()
			return r, nil, p.readError(err)
		}
	}
	return r, unlock, nil
}

// release is what a held batch comes to.
type release struct {
	batch batch.Batch
	info  timer.StageInfo
	ids   []string // message ids
}

// releaseOf makes the staged batch that the held one at base becomes if its transaction commits
// now.
func releaseOf(l *log.Log, base batch.Offset, c timer.Commit) (r release, err error) {
	held, err := readHeld(l, base)
	if err != nil {
		return r, err
	}
	if r.batch, r.info, err = timer.Release(nil, held, c); err != nil {
		return r, err
	}
	err = timer.EachMessageID(r.batch, func(id []byte, _ clock.UnixMs) error {
		r.ids = append(r.ids, string(id))
		return nil
	})
	return r, err
}

// heldReadBytes is how much is read of a held batch at first: many are small, and a transaction may
// have very many.
const heldReadBytes = 4 << 10

// readHeld reads the held batch at base.
func readHeld(l *log.Log, base batch.Offset) (batch.Batch, error) {
	p, err := l.Read(nil, log.ReadRequest{
		From: base, Bound: l.End(), MaxBytes: heldReadBytes, MinOne: true,
	})
	if err != nil {
		return nil, err
	}
	if b := batch.Batch(p); len(b) > 0 && b.BaseOffset() == base {
		return b[:b.Length()], nil
	}
	return nil, fmt.Errorf("%w: it has ended, and offset %d of the staging log is gone",
		ErrInvalidTxnState, base)
}

// endHeldLocked appends a marker to the staging log, if a transaction of its producer holds
// anything there.
func (p *Partition) endHeldLocked(marker batch.Batch, a *localAppend) error {
	id := marker.ProducerID()
	if p.mu.window.held.batches(id) == 0 {
		return nil
	}
	b := append(batch.Batch(nil), marker...)
	b.SetAttributes(b.Attributes() | batch.KindTransaction.Attributes())
	b.SealCRC()
	_, end, err := p.logOf(staging).Append(b, p.epoch)
	if err != nil {
		return p.appendError(err)
	}
	p.mu.window.endStaged(b, end)
	p.ids.EndClaims(id)
	a.staged, a.reached = true, p.appendedLocked(staging, len(b), end)
	return nil
}

// learnHeld finds out which transactions hold records at the end of the staging log. The oldest of
// them begins at from, or later.
func (p *Partition) learnHeld(l *log.Log, from batch.Offset) error {
	held := &p.mu.window.held
	if l == nil || from >= l.End() {
		return nil
	}
	err := l.Headers(max(from, l.Start()), l.End(), func(b batch.Batch, _ int) error {
		if !isReleased(b) || !mutant.On(mutant.ReleaseForgotten) {
			held.add(b, 0)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("transactions in the staging log of partition %s: %w", p.Name(), err)
	}
	for id, base := range held.unreleased() {
		r, err := releaseOf(l, base, timer.Commit{})
		if err != nil {
			return fmt.Errorf("read a transaction in partition %s: %w", p.Name(), err)
		}
		held.addWaiting(id, r.info.Waits())
		held.name(id, r.info.IDs)
		p.ids.Claim(id, r.ids)
	}
	return nil
}
