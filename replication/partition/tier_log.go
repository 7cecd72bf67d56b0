package partition

import (
	"context"
	"errors"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// tierLog adapts a Partition to tier.Log.
type tierLog struct{ p *Partition }

// Facts implements tier.Log.
func (l tierLog) Facts() (*tier.Facts, error) {
	p := l.p
	if !p.isLeader.Load() || !p.node.KnowsConfigs() {
		return nil, nil
	}
	p.work.Lock()
	defer p.work.Unlock()
	f := &tier.Facts{Epoch: p.LeaderEpoch(), Config: p.config.Load().Remote, State: p.tierState()}
	if p.checkServing(f.Epoch) != nil {
		return nil, nil
	}
	f.IsStateMissing, f.Committed = p.isTierMissing.Load(), p.HighWatermark()
	durable := p.durableEnd(progress.PartitionLog, p.log)
	f.Stable = min(p.LastStable(), durable)
	f.LocalStart, f.GapsBelow, f.Lagged = p.LocalStart(), p.log.GapsBelow(), math.MaxInt64
	if !f.Config.IsEnabled {
		return f, nil
	}
	if proposed, _ := p.proposedTier(); f.State.Area == "" {
		f.State.Generation = proposed.Generation
	}
	f.RootEpochEnd = p.rootEpochEnd(f.State)
	row := p.node.Inventory.Get(p.lastDeletedRow())
	if len(row) == 2 && row[0] == int64(f.LocalStart) {
		f.LastDeleted = uint32(row[1])
	}
	f.Unwanted = p.localPoint(f.Config.LocalMs, f.Config.LocalBytes, durable)
	f.Excess = p.localPoint(-1, f.Config.LocalBytes, durable)
	if f.Config.HasLag() {
		f.Lagged = p.localPoint(f.Config.LagMs, f.Config.LagBytes, durable)
	}
	var err error
	f.WaitingBytes, err = p.bytesFromLocked(f.State.Next())
	if err != nil {
		return nil, p.readError(err)
	}
	return f, nil
}

// Read implements tier.Log.
func (l tierLog) Read(dst []byte, r tier.ReadRequest) ([]byte, error) {
	dst, err := l.p.log.Read(dst, log.ReadRequest{
		From: r.From, Bound: r.Bound, MaxBytes: r.MaxBytes, MinOne: r.MinOne,
	})
	if errors.Is(err, log.ErrOffsetOutOfRange) || l.p.closed.Load() {
		return dst, tier.ErrSuperseded
	}
	return dst, l.p.readError(err)
}

// Aborted implements tier.Log. Like a fetch, it leaves out the compacted range.
func (l tierLog) Aborted(f *tier.Facts, from, to batch.Offset) (all []tier.Aborted, _ error) {
	p := l.p
	txns, err := p.aborted.Load().Collect(nil, max(from, p.log.CleanTo()), to)
	// A deletion, a compaction or the end of the leadership may have removed entries of the index.
	if p.log.Start() > from || p.log.GapsBelow() != f.GapsBelow || p.checkServing(f.Epoch) != nil {
		return nil, tier.ErrSuperseded
	}
	if err != nil {
		return nil, p.abortedError(err)
	}
	for _, t := range txns {
		all = append(all, tier.Aborted{Producer: t.Producer, First: t.First, Marker: t.Marker})
	}
	return all, nil
}

// Commit implements tier.Log.
func (l tierLog) Commit(ctx context.Context, f *tier.Facts, next tier.State) error {
	p := l.p
	p.work.Lock()
	defer p.work.Unlock()
	now, localStart := p.proposedTier()
	if p.checkServing(f.Epoch) != nil || now.Area != f.State.Area || now.Root != f.State.Root {
		return tier.ErrSuperseded
	}
	if next.Area != "" {
		next.Start = max(next.Start, now.Start)
		if localStart > max(next.Next(), f.LocalStart) {
			return tier.ErrSuperseded // A deletion has passed a first or adopted state.
		}
	}
	err := p.commitTierLocked(f.Epoch, next, ctx.Done())
	if errors.Is(err, errNotCheckpointed) || errors.Is(err, ErrNotLeader) {
		return tier.ErrSuperseded
	}
	if err != nil {
		p.JobFailed("recording an upload", err)
	}
	return err
}

// Trim implements tier.Log.
func (l tierLog) Trim(ctx context.Context) {
	p := l.p
	p.work.Lock()
	defer p.work.Unlock()
	if p.checkServing(p.LeaderEpoch()) != nil {
		return
	}
	if err := p.retainLocked(0, ctx.Done()); err != nil {
		p.JobFailed("local retention", err)
	}
}
