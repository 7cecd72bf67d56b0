package dispatch

import (
	"cmp"
	"hash/maphash"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file derives the tags of records, by which a ledger orders, expires and cancels them. Tags
// are not stored. A new ledger that needs those of its unfinished records reads them from the log.

// scanBytes is the size of a read that rebuilds a ledger's index or moves its next offset.
const scanBytes = 256 << 10

// Each kind of text has its own seed, so that a key and a schedule ID never match. The seeds are
// random, so nobody can construct two texts with the same hash.
var keySeed, nameSeed, seriesSeed = maphash.MakeSeed(), maphash.MakeSeed(), maphash.MakeSeed()

// hashOf returns 0 for an empty text, and another value otherwise.
func hashOf(seed maphash.Seed, text []byte) uint64 {
	if len(text) == 0 {
		return 0
	}
	return max(maphash.Bytes(seed, text), 1)
}

// tagger adds tags to an offer.
type tagger struct {
	o    *ledger.Offer
	read readPlan
	err  error // the first error of readPlan.cutoffs
}

// addBatch adds the tags that a read asks for from a batch without job options. It decodes only as
// much of the batch as that takes, because a batch may be many times larger than a fetch.
func (t *tagger) addBatch(b batch.Batch) error {
	o, read, needsCutoffs := t.o, &t.read, t.read.cutoffs != nil && b.IsDelivery()
	if in := o.Inspection; !in.Keys && !in.Lanes && !(in.Names && b.IsDelivery()) && !needsCutoffs {
		return nil
	}
	from, end := max(read.from, b.BaseOffset()), b.LastOffset()+1
	if !needsCutoffs { // Otherwise a retry needs its tag too.
		from = max(from, read.tagsFrom)
	}
	if read.tagsEnd != 0 && read.tagsEnd < end {
		end, o.TagsEnd = read.tagsEnd, read.tagsEnd
	}
	if from >= end {
		return nil
	}
	if o.Inspection != (ledger.Inspection{}) {
		o.Tags = slices.Grow(o.Tags, int(end-from))
	}
	return eachRecordIn(b, from, end, func(at batch.Offset, r batch.Record) { t.add(b, at, r) })
}

// add adds the tag of a record, if it needs one.
func (t *tagger) add(b batch.Batch, offset batch.Offset, r batch.Record) {
	var tag ledger.Tag
	in := t.o.Inspection
	if in.Keys {
		tag.Key = hashOf(keySeed, r.Key)
	}
	if in.Lanes {
		tag.Lane = hashOf(keySeed, r.Key)
	}
	if b.HasJobOptions() || (in.Names || t.read.cutoffs != nil) && b.IsDelivery() {
		o := deadletter.OptionsOf(b, r)
		if in.Names && len(o.Name) > 0 {
			tag.Name, tag.At = hashOf(nameSeed, o.Name), b.Timestamp(r)
		}
		tag.Deadline = o.Deadline
		addSeries(&tag, &o, in)
		if tag.Series != 0 && !b.IsDelivery() { // A redriven job has left the dead jobs; never drop it.
			tag.Name, tag.Series, tag.WaitsForSeries = tag.Series, 0, true
		}
		if len(o.Name) > 0 && t.err == nil {
			t.err = t.applyCutoffs(&tag, offset, &o, deadletter.BaselineOf(b, r))
		}
	}
	if tag != (ledger.Tag{}) {
		tag.Offset = offset
		t.o.Tags = append(t.o.Tags, tag)
	}
}

// applyCutoffs completes the tag of a record that has a schedule ID.
func (t *tagger) applyCutoffs(
	tag *ledger.Tag, offset batch.Offset, o *batch.JobOptions, baseline entry.Position,
) (err error) {
	var stored entry.Cutoffs
	if t.read.cutoffs != nil {
		stored, err = t.read.cutoffs(offset, o.Name)
	}
	if err != nil || tag.Series == 0 && stored == (entry.Cutoffs{}) {
		return err
	}
	position, invalid := entry.ParsePosition(o.Position)
	if invalid != nil {
		return nil //nolint:nilerr // Version 0.4.0 has redriven a record that was never scheduled.
	}
	cutoffs, err := t.read.replay.Obeyed(stored.After(baseline), position, offset)
	if err != nil {
		return err
	}
	isUnique := t.o.Inspection.Unique
	tag.IsVoid, tag.IsCancelled = cutoffs.Voids(position, isUnique), cutoffs.Cancels(position)
	if tag.IsVoid {
		tag.ReplacedAt = cutoffs.Replaced.Offset
	}
	if !isUnique {
		cutoffs.Cancelled = entry.Later(cutoffs.Cancelled, cutoffs.Replaced)
	}
	switch {
	case isUnique && tag.IsVoid:
		tag.Series, tag.WaitsForSeries = 0, false
	case tag.Series == 0:
	case isUnique && stored.Cancels(position):
		tag.Revive()
	default:
		tag.Staged, tag.CancelledBelow = position.Offset, min(cutoffs.Cancelled.Offset, position.Offset)
	}
	return nil
}

// addSeries applies uniqueness and the overlap policy. A recurring record's schedule ID identifies
// it even after it has been declared again. With "wait", that is the key of a run that has none.
func addSeries(t *ledger.Tag, o *batch.JobOptions, in ledger.Inspection) {
	var series uint64
	if o.Overlap != batch.OverlapAllow {
		series = cmp.Or(hashOf(nameSeed, o.Name), hashOf(seriesSeed, o.Series))
	}
	if o.Overlap == batch.OverlapSkip {
		t.Series = series
	} else {
		t.Key = cmp.Or(t.Key, series)
	}
	if in.Unique {
		t.Name = cmp.Or(t.Name, t.Series)
		t.Series = t.Name
	}
	if series != 0 && t.Series == 0 { // An edit may have given the runs other keys or policies.
		t.Name, t.WaitsForSeries = series, true
	}
}

// readOffer reads about scanBytes from q, starting at from. The offer has no runs for the records
// that retention or compaction has removed. It blocks on the disk.
func (g *group) readOffer(q *queue, r readPlan, buffer *[]byte) (o ledger.Offer, err error) {
	var aborted []Aborted
	if dst, bytes := (*buffer)[:0], cmp.Or(r.bytes, scanBytes); r.isScan {
		*buffer, aborted, err = q.log.ReadFor(g.scanner(), dst, r.from, bytes, r.readsCommitted)
	} else {
		*buffer, aborted, err = q.log.Read(dst, r.from, bytes, r.readsCommitted)
	}
	switch start := q.log.Start(); {
	case err != nil && r.from < start:
		return ledger.Offer{From: r.from, End: start, Inspection: r.inspection}, nil
	case err != nil:
		return o, err
	}
	return offerOf(*buffer, q.withCutoffs(r), aborted, g.id)
}

// scanner names the group's scans in Log.ReadFor, so that those of many partitions do not evict
// each other's downloads. They are a reader of their own, because they are ahead of the fetches.
func (g *group) scanner() string { return g.id + "\x00scan" }

// endScan lets another partition's scan download.
func (g *group) endScan(q *queue) { q.log.Acquired(g.scanner(), q.log.End(false)) }

// scanLoop completes the index of a queue's ledger, reads ahead while the queue is behind, and
// looks for duplicates in the backlog. It runs on its own goroutine, and exits when all is done or
// the queue is dropped.
func (g *group) scanLoop(q *queue) {
	defer g.endScan(q)
	var buffer []byte
	for pause := letterBackoff.Min; ; {
		r, ok := g.nextScan(q)
		if !ok {
			return
		}
		r.isScan = true
		o, err := g.awaitOffer(g.d.ctx, q, r, &buffer)
		if isDownloading(err) && g.d.ctx.Err() == nil {
			if r.isAhead {
				q.unreadableUntil.Store(int64(g.d.now().Running + DownloadWaitMax + unreadableFor))
			}
			continue
		}
		if err == nil {
			if pause = letterBackoff.Min; !g.applyScan(q, r, o) {
				continue
			}
		}
		q.unreadableUntil.Store(int64(g.d.now().Running + pause + unreadableFor))
		if err != nil && pause > letterBackoff.Min && q.log.Check() == nil {
			g.logger(q).Warn("a share group receives no new jobs from a partition because the keys of its "+
				"unfinished jobs cannot be read; will retry", zap.Error(causeOf(err)))
		}
		if !g.d.sleep(pause) {
			return
		}
		pause = letterBackoff.Next(pause)
	}
}

// applyScan passes the result of a read to the ledger. See ledger.Scan for mustWait.
func (g *group) applyScan(q *queue, r readPlan, o ledger.Offer) (mustWait bool) {
	g.mu.Lock()
	defer g.unlock()
	switch {
	case r.isAhead:
		q.unreadableUntil.Store(0)
		g.reachAheadLocked(q, r, o)
	case r.isForNames:
		q.ledger.AddNames(o, g.d.now())
		q.wake() // Nobody has to wait for the end of this search.
		g.notifyWaitersLocked()
	default:
		return q.ledger.Scan(o, g.d.now())
	}
	g.reconcileLocked(q, g.d.now())
	return false
}

// nextScan returns the next read of scanLoop, or false if the goroutine should exit.
func (g *group) nextScan(q *queue) (r readPlan, ok bool) {
	g.mu.Lock()
	defer g.unlock()
	if g.refreshLocked(q, g.d.now()) == nil && q.ledger.NeedsScan() {
		r.from, ok = q.ledger.NextScan()
		r.end, r.inspection = q.ledger.Next(), q.ledger.Inspection()
	}
	// Fetches do not read ahead while this goroutine runs, so that goes before a search.
	search, needsNames := q.planNamesLocked()
	if !ok && (q.isBehind || needsNames) && q.dropErr == nil {
		r, ok = g.planAheadLocked(q)
		q.isBehind = ok
	}
	if !ok {
		r, ok = search, needsNames
	}
	q.isScanning = ok
	if !ok {
		q.wake()
		g.notifyWaitersLocked()
		if q.settings.IsUnique {
			g.reconcileLocked(q, g.d.now()) // The queue may have stayed only for this goroutine.
		}
	}
	return r, ok
}
