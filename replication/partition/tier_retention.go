package partition

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file decides how far retention deletes in each tier. It never calls the store.

const (
	// Local retention frees only whole segments, so a tiered log has about localSegments of them. A
	// segment still gets at least the following size and time.
	localSegments        = 4
	localSegmentBytesMin = 1 << 20
	localSegmentMsMin    = 60_000
)

// segmentLimit lowers the size or age of segments to suit a local retention.
func segmentLimit(configured, local, least int64) int64 {
	if local < 0 {
		return configured
	}
	return min(configured, max(local/localSegments, least))
}

func (p *Partition) retentionTime(keepMs int64) clock.UnixMs {
	return clock.Unadvanced(p.node.Clock).NowFor(durationOfMs(max(keepMs, 0)))
}

// localPoint returns the end of the local segments below bound that exceed an age or a size.
func (p *Partition) localPoint(ms, bytes int64, bound batch.Offset) batch.Offset {
	return p.log.RetentionPoint(log.RetentionPolicy{Ms: ms, Bytes: bytes}, p.retentionTime(ms), bound)
}

// trimPoint returns the offset below which local retention deletes. All visible records below it
// are in a committed manifest.
func (p *Partition) trimPoint() batch.Offset {
	s, c := p.tierState(), p.config.Load().Remote
	if proposed, _ := p.proposedTier(); proposed != s || !c.IsEnabled || c.Generation != s.Generation {
		return 0
	}
	uploaded := min(s.Next(), p.Remote().IntactBelow(p.LocalStart()))
	point := p.localPoint(c.LocalMs, c.LocalBytes, uploaded)
	if c.LocalMs < 0 {
		return point
	}
	// A record is at least as old as its upload, whatever its timestamp says.
	aged := p.Remote().UploadedBefore(s, p.retentionTime(c.LocalMs)-clock.UnixMs(c.LocalMs))
	if aged = min(aged, uploaded); aged < p.log.End() {
		aged = p.localPoint(-1, 0, aged)
	}
	return max(point, aged)
}

func (p *Partition) lastDeletedRow() string { return p.logName(progress.PartitionLog) + "/last*" }

// noteLastDeleted keeps the CRC of the batch before a new local start, by which a takeover knows
// this log's objects. The log saves the inventory before it deletes segments.
func (p *Partition) noteLastDeleted(start batch.Offset) {
	s := p.tierState()
	if s.Area == "" || start <= max(s.Start, s.GapsBelow, p.log.GapsBelow()) {
		return // The store need not have that batch, or may have another replica's compaction of it.
	}
	last, err := p.log.Read(nil, log.ReadRequest{From: start - 1, Bound: start, MinOne: true})
	if err == nil && len(last) > 0 { // A corrupt batch must not stop its own deletion.
		p.node.Inventory.Set(p.lastDeletedRow(), int64(start), int64(batch.Batch(last).CRC()))
	}
}

// expiredBelowLocked returns the offset below which a policy deletes in both tiers, up to bound.
// The caller holds work.
func (p *Partition) expiredBelowLocked(
	policy log.RetentionPolicy, now clock.UnixMs, bound batch.Offset,
) batch.Offset {
	s := p.tierState()
	if s.Area == "" {
		return p.log.RetentionPoint(policy, now, bound)
	}
	if s.Generation != p.config.Load().Remote.Generation {
		return s.Start // The configs and the state do not belong together.
	}
	waiting, _ := p.bytesFromLocked(s.Next()) // After an error it is 0, which deletes less.
	point := p.Remote().ExpiredBelow(s, tier.Retention{
		Ms: policy.Ms, Bytes: policy.Bytes, Now: now, Limit: bound, WaitingBytes: waiting,
	})
	if point < p.LocalStart() {
		policy.Ms = -1 // An expired local segment says nothing about the remote records before it.
	}
	if local := p.log.RetentionPoint(policy, now, bound); local > p.log.Start() {
		return max(point, local)
	}
	return point
}

// prefixSize caches the size of the partition log below an offset, which takes a read to find.
type prefixSize struct {
	start, end      batch.Offset
	rewrites, bytes int64
}

// bytesFromLocked returns the size of the local batches from an offset on. A concurrent append can
// make it too low. The caller holds work.
func (p *Partition) bytesFromLocked(from batch.Offset) (int64, error) {
	want := prefixSize{p.log.Start(), max(from, p.log.Start()), p.log.Rewrites(), p.uploaded.bytes}
	if want.end >= p.log.End() {
		return 0, nil
	}
	if p.uploaded != want {
		f := p.log.Freeze()
		defer f.Release()
		all := p.log.Size()
		f.Start = want.end
		rest, err := f.Size()
		if err != nil {
			return 0, err
		}
		want.bytes = all - rest
		p.uploaded = want
	}
	return max(p.log.Size()-p.uploaded.bytes, 0), nil
}
