package raftgroup

import "github.com/chronosdb/chronosdb/replication/progress"

// This file pauses a snapshot transfer while the receiver's disk has no room. The receiver gets no
// marks, so it does not learn of deletions. It therefore sweeps its partitions: it probes the
// source's logs with requests for no batches, and drops what the source has dropped.

const (
	// sweepTicks is the pause between two sweeps. It grows by a tick for every partitionsPerTick.
	sweepTicks        = silenceTicks
	partitionsPerTick = 20
)

// fetchPause is the state of a paused transfer.
type fetchPause struct {
	todo    []PartitionID // left in this sweep; the first is being probed
	sweepAt tick          // when the next sweep begins
	// needsSnapshot is set if the source has dropped batches beyond the Raft snapshot.
	needsSnapshot bool
}

// isProbe reports whether the request asks only for the description of the source's logs.
func (r *ChunkRequest) isProbe() bool { return !r.IsPaced }

// pauseFetch gives up the place in the throttle, and begins a sweep.
func (g *Group) pauseFetch() error {
	g.receiveLimiter().End(&g.pacing.place)
	f := g.fetch
	f.pause = &fetchPause{todo: sortedKeys(f.snapshot.positions)}
	f.needsPass = true // The sweep may empty partitions that this pass has finished.
	if !g.health.isCopyPaused {
		g.o.Logger.Warn("the copy of this replica is paused, because the disk has no room; delete " +
			"records, move replicas away, or free disk space")
	}
	g.health.isCopyPaused = true
	return g.probeNext()
}

// probeNext probes the next partition that has batches on this disk.
func (g *Group) probeNext() error {
	f := g.fetch
	p := f.pause
	f.serial, f.outstanding = f.serial+1, nil
	for ; len(p.todo) > 0; p.todo = p.todo[1:] {
		if r := g.o.Host.Replica(p.todo[0]); r != nil && hasBytes(r) {
			g.sendRequest(&ChunkRequest{Serial: f.serial, Term: f.term, Partition: p.todo[0]})
			return nil
		}
	}
	p.sweepAt = g.now + sweepTicks + tick(len(f.snapshot.positions)/partitionsPerTick)
	return nil
}

func hasBytes(r Replica) bool {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil && l.Size() > 0 {
			return true
		}
	}
	return false
}

// handleProbe drops what the source has dropped of the partition that was probed. An error leaves
// the partition to the next sweep.
func (g *Group) handleProbe(chunk *Chunk) error {
	f := g.fetch
	id := f.pause.todo[0]
	f.pause.todo = f.pause.todo[1:]
	r, err := g.replica(id)
	switch {
	case err != nil:
	case !f.snapshot.positions[id].Ends.Covers(chunk.dropped()):
		f.pause.needsSnapshot = true
	default:
		first := chunk.Logs[progress.PartitionLog].First
		_, err = f.resetStaleLogs(id, r, chunk)
		if err == nil && r.Log(progress.PartitionLog).HasSegmentBelow(first) {
			err = g.o.Disks.Trim(id, first)
		}
	}
	if err := g.handleError(err); err != nil || g.fetch == nil {
		return err
	}
	return g.probeNext()
}

// tickPause resumes the transfer with a new pass, or continues to sweep.
func (g *Group) tickPause() error {
	switch f, p := g.fetch, g.fetch.pause; {
	case g.mayCopy():
		g.requestSnapshot()
	case len(p.todo) > 0:
		if g.now-f.sentAt >= fetchBackoff.Max { // The source may have deleted the partition.
			p.todo = p.todo[1:]
			return g.probeNext()
		}
	case p.needsSnapshot:
		g.requestSnapshot()
	case g.now >= p.sweepAt:
		return g.pauseFetch()
	}
	return nil
}
