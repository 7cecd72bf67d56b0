package replication

import (
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
)

// A transaction may name one id in several partitions of a topic: it cancels a reminder and sets it
// anew, and the client spreads records without a key. Its markers come in any order, so a held
// record says in its terms what the transaction held under its id elsewhere when it was accepted.
// That is released first, and is durable first: else a crash could have it released again, as the
// later one.

// heldNamesMax bounds the ids that are remembered of the open transactions of a partition. One that
// has more counts as having any, which costs its commit some fsyncs.
const heldNamesMax = 1 << 18

// name notes the hashes of ids that the last batch of a transaction takes or cancels.
func (h *heldTxns) name(id batch.ProducerID, hashes []uint64) {
	t := h.byID[id]
	if t == nil || t.anyName || len(hashes) == 0 {
		return
	}
	if h.names+len(hashes) > heldNamesMax {
		h.names -= len(t.names)
		t.names, t.anyName = nil, true
		return
	}
	if t.names == nil {
		t.names = make(map[uint64]struct{}, len(hashes))
	}
	had := len(t.names)
	for _, hash := range hashes {
		t.names[hash] = struct{}{}
	}
	h.names += len(t.names) - had
}

// findHeld notes where the transaction of a batch has named its ids before.
func (p *Partition) findHeld(b batch.Batch, n *batchNames) {
	ids, parts := n.all(), p.names.others()
	if len(ids) == 0 {
		return
	}
	if parts == nil {
		parts = []*Partition{p}
	}
	hashes := hashesOf(ids)
	n.held = map[string][]timer.Elsewhere{}
	for _, q := range parts {
		if q == nil {
			continue
		}
		found, before := q.heldNames(b, hashes)
		for _, i := range found {
			places := n.held[ids[i]]
			if q != p {
				places = withPlace(places, timer.Elsewhere{Partition: q.index, Before: before})
			}
			n.held[ids[i]] = places
		}
	}
}

// heldNames returns which of the hashes the transaction of a batch may hold here, and a position
// behind all that it holds.
func (p *Partition) heldNames(b batch.Batch, hashes []uint64) (found []int, before timer.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, end, ok := p.mu.window.held.find(b, hashes)
	if !ok {
		return nil, before
	}
	return found, timer.Position{Epoch: p.epoch, Offset: end}
}

// find returns which of the hashes the transaction of a batch may have named, and an offset behind
// the base of its last batch. ok is false if it has nothing in the staging log.
func (h *heldTxns) find(b batch.Batch, hashes []uint64) (found []int, end batch.Offset, ok bool) {
	t := h.byID[b.ProducerID()]
	if t == nil || t.epoch != b.ProducerEpoch() {
		return nil, 0, false
	}
	for i, hash := range hashes {
		if _, ok := t.names[hash]; ok || t.anyName {
			found = append(found, i)
		}
	}
	return found, t.batches[len(t.batches)-1] + 1, true
}

// releaseEarlier releases what a held batch follows in other partitions, and waits until that is
// durable. A batch follows only what was accepted before it, so there is no circle.
func (p *Partition) releaseEarlier(held batch.Batch, began time.Duration) error {
	earlier, err := timer.HeldEarlier(held)
	if err != nil {
		return p.readError(err)
	}
	others := p.names.others()
	for _, e := range earlier {
		if int(e.Partition) >= len(others) || others[e.Partition] == nil {
			if err := p.names.await(); err != nil {
				return err
			}
			p.deaf(e.Partition, errNotOpened)
			continue
		}
		q := others[e.Partition]
		err := q.releaseWhile(held.ProducerID(), began, func(b batch.Batch) (bool, error) {
			at := timer.Position{Epoch: b.LeaderEpoch(), Offset: b.BaseOffset()}
			return at.Compare(e.Before) < 0, nil
		})
		if s := q.stage.Load(); err == nil && s != nil {
			err = q.settleStaging(s.log.End(), p.ended)
		}
		if err != nil && q.closed.Load() {
			p.deaf(e.Partition, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}
