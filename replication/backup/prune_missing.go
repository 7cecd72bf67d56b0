package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// This file keeps the chunks of a backup whose manifest is missing during a prune.

func (p *pruning) noteObject(o objectstore.Object) {
	if sum, ok := sumOfKey(o.Key); ok {
		p.unnamed[sum] = o.Modified
	}
	if id, ok := idOfKey(o.Key); ok {
		p.manifestTimes[id] = o.Modified
	}
	if id, ok := idBefore(o.Key, receiptSuffix); ok {
		p.receipts = append(p.receipts, id)
	}
	id, isPin := idOfPinKey(o.Key)
	if isPin && !slices.ContainsFunc(p.entries, func(e entry) bool { return e.id == id }) {
		p.lonePins = append(p.lonePins, id)
	}
}

func (p *pruning) noteNamed(m *Manifest) {
	for _, c := range chunksOf(m.Partitions) {
		delete(p.unnamed, c.SHA256)
	}
}

// keepForMissingManifests keeps a chunk that no manifest names for as long as the options would
// keep a backup that has stored it. That covers a backup without a receipt.
func (p *pruning) keepForMissingManifests() {
	for _, id := range p.lonePins {
		p.result.Warnings = append(p.result.Warnings, fmt.Errorf("no chunk is deleted, because the "+
			"pinned backup %s may need any of them; put %s back, or delete %s", id, manifestKey(id),
			pinKey(id)))
		clear(p.unneeded)
		clear(p.damaged)
	}
	var intact []time.Time
	for _, b := range p.result.Kept {
		if b.Damage == nil {
			intact = append(intact, p.manifestTimes[b.ID])
		}
	}
	slices.SortFunc(intact, time.Time.Compare)
	for sum, at := range p.unnamed {
		older, _ := slices.BinarySearchFunc(intact, at, time.Time.Compare)
		if !p.isOld(Summary{TakenAt: clock.ToMs(at)}, intactCounts{complete: len(intact) - older}) {
			delete(p.unneeded, sum)
			delete(p.damaged, sum)
		}
	}
}

// checkReceipts keeps all chunks while the options would keep a backup that has only its receipt.
// It returns the keys of the receipts whose backups are old.
func (p *pruning) checkReceipts() (old []string) {
	slices.Sort(p.receipts)
	for _, id := range p.receipts {
		isKept, newer := false, intactCounts{}
		for _, b := range p.result.Kept {
			if isKept = isKept || b.ID == id; b.ID > id && b.Damage == nil && b.isComplete() {
				newer.complete++
			}
		}
		isRemoved := slices.ContainsFunc(p.result.Removed, func(b Summary) bool { return b.ID == id })
		switch at, _ := timeOfID(id); {
		case isKept:
		case isRemoved || p.isOld(Summary{TakenAt: at}, newer) && !p.beingRead[id]:
			old = append(old, receiptKey(id))
		default:
			p.result.Warnings = append(p.result.Warnings, fmt.Errorf("no chunk is deleted until backup %s "+
				"is old enough to prune, because it may need any of them; put %s back, or delete %s", id,
				manifestKey(id), receiptKey(id)))
			clear(p.unneeded)
			clear(p.damaged)
		}
	}
	return old
}

// addReceipts covers the backups of earlier versions, and of killed processes.
func (p *pruning) addReceipts(ctx context.Context) {
	for _, b := range p.result.Kept {
		if p.isLocked && !slices.Contains(p.receipts, b.ID) {
			_ = p.s.Put(ctx, receiptKey(b.ID), nil) // The store may be full. The next prune tries again.
		}
	}
}
