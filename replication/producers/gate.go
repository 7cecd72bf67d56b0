package producers

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Gate makes a producer wait when it switches between the partition log and the staging log. It
// remembers where the producer's last batch ends in each log. The result is that the batches that
// survive a crash are always a prefix of the batches that the producer sent.
//
// The two logs are synced independently. Without the gate, a crash could keep batch 2 in one log
// and lose batch 1 in the other. A consumer could also read batch 2 before a record of batch 1 that
// was already due but was still in the staging log.
type Gate struct {
	ends   [2]batch.Offset // by LogKind: the end of the producer's last batch
	nowEnd batch.Offset    // the end of the last staged batch with due-now records
}

// Track records an append. dueNow is set if a staged batch has records that were due on arrival.
func (g *Gate) Track(kind progress.LogKind, end batch.Offset, dueNow bool) {
	g.ends[kind] = max(g.ends[kind], end)
	if kind == progress.Staging && dueNow {
		g.nowEnd = max(g.nowEnd, end)
	}
}

// IsOpen reports whether the producer's next batch may go to the given log now: its batches in the
// other log are below that log's high watermark, and its due-now records are in the partition log.
func (g *Gate) IsOpen(to progress.LogKind, m progress.Watermarks) bool {
	if to == progress.Staging {
		return g.ends[progress.PartitionLog] <= m.HighWatermarks[progress.PartitionLog]
	}
	return g.ends[progress.Staging] <= m.HighWatermarks[progress.Staging] && g.nowEnd <= m.NowDone
}
