package producers

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Gate remembers, for one producer, how far its batches reach into each log. It is what keeps
// a producer's own batches a prefix across the two logs: whatever part of each log survives a
// crash, no batch survives that came after a lost one.
//
// Without it, a crash could keep batch 2 in one log and lose batch 1 in the other, since each log
// is flushed on its own; and batch 2 in the partition log could be read before a due-now record of
// batch 1 that still waits in the staging log.
type Gate struct {
	ends   [2]batch.Offset // by LogKind: one past the last batch of this producer
	nowEnd batch.Offset    // staging: one past its last batch that held due-now records
}

// Note records an append. dueNow says that a staged batch txn-staged records that were due at once.
func (g *Gate) Note(kind progress.LogKind, end batch.Offset, dueNow bool) {
	g.ends[kind] = max(g.ends[kind], end)
	if kind == progress.Staging && dueNow {
		g.nowEnd = max(g.nowEnd, end)
	}
}

// IsOpen reports whether the producer's next batch may go to the given log now: its batches in the
// other log are below that log's high watermark, and its due-now records are in the partition log.
func (g *Gate) IsOpen(to progress.LogKind, m progress.Marks) bool {
	if to == progress.Staging {
		return g.ends[progress.Visible] <= m.HighWatermarks[progress.Visible]
	}
	return g.ends[progress.Staging] <= m.HighWatermarks[progress.Staging] && g.nowEnd <= m.NowDone
}
