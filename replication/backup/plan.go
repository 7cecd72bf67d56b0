package backup

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// tinyRunMax is the number of tiny chunks at the end of a log at which a backup merges them.
const tinyRunMax = 32

// planner decides how much of a log a backup can take from earlier copies.
type planner struct {
	stored inventory
	// compresses is false if the backup must have no compressed chunk.
	compresses bool
	// chunkBytes is the size of a full chunk. The other sizes are fractions of it.
	chunkBytes int64
}

func (p planner) isUnusable(c Chunk) bool {
	return !p.stored.has(c) || c.IsCompressed && !p.compresses
}

// tinyBytes is the size below which chunks are merged: 256 KiB by default.
func (p planner) tinyBytes() int64 { return p.chunkBytes / 64 }

// plans returns the starts of the log that earlier copies provide, longest first. The last has no
// chunks. The backup takes the first one whose last batch the server confirms, and reads the rest.
func (p planner) plans(now cut.Log, earlier ...Log) []Log {
	var plans []Log
	for _, old := range earlier {
		if l := p.continued(now, old); len(l.Chunks) > 0 {
			plans = append(plans, l)
		}
	}
	slices.SortStableFunc(plans, func(a, b Log) int { return cmp.Compare(b.End, a.End) })
	return append(plans, emptyCopy(now))
}

// earlierLog returns a log of an earlier copy of the partition, or an empty one if the partition
// has forgotten an aborted transaction. That happens if it loses its producer snapshot after
// compaction has removed the records. The copy may still have them, and a restore would show them.
func earlierLog(old Partition, now *cut.Partition, kind progress.LogKind) Log {
	abortedEnd := func(snapshot []byte) batch.Offset {
		return producers.ResumeReplay(snapshot).Snapshot.AbortedEnd
	}
	if kind == progress.PartitionLog && abortedEnd(old.Producers) > abortedEnd(now.Producers) {
		return Log{}
	}
	return old.Logs[kind]
}

// emptyCopy returns a copy of the log that has nothing yet.
func emptyCopy(now cut.Log) Log {
	return Log{
		Start: now.Start, End: now.Start, GapsBelow: now.GapsBelow, Generation: now.Generation,
		Remote: now.Remote,
	}
}

func (p planner) continued(now cut.Log, old Log) Log {
	if now.Remote.End > 0 && old.Start > now.Start { // The copy has left the remote records out.
		return emptyCopy(now)
	}
	l := Log{Start: max(old.Start, now.Start), GapsBelow: max(old.GapsBelow, now.GapsBelow)}
	if old.Generation == now.Generation {
		l.Generation = now.Generation
	}
	chunks := old.Chunks
	for len(chunks) > 0 && chunks[0].End <= l.Start {
		chunks = chunks[1:]
	}
	if i := slices.IndexFunc(chunks, p.isUnusable); i >= 0 {
		chunks = chunks[:i]
	}
	if old.End < now.End {
		chunks = p.withoutTinyRun(chunks, l.GapsBelow)
	}
	if n := len(chunks); n > 0 && chunks[n-1].End == now.End && !now.HasLast() &&
		old.Remote != now.Remote {
		chunks = chunks[:n-1] // Only a read can show that the history is the same.
	}
	if len(chunks) == 0 || old.End > now.End || p.isBloated(chunks, now) {
		return emptyCopy(now)
	}
	last := chunks[len(chunks)-1]
	// Compaction removes a record together with the later tombstone or cancellation. If it has passed
	// the end of the copy, the copy may have the record, and the rest may lack the tombstone. That
	// cannot happen to an interrupted copy of the same generation.
	if l.GapsBelow > last.End && l.Generation == "" {
		return emptyCopy(now)
	}
	if last.End == now.End && now.HasLast() && last.Last != now.Last {
		return emptyCopy(now)
	}
	l.End, l.Chunks, l.Remote = last.End, slices.Clip(chunks), now.Remote
	return l
}

// withoutTinyRun drops a long run of tiny chunks from the end, so that the backup reads their
// batches again into one chunk. What remains is empty, or ends at or above gapsBelow.
func (p planner) withoutTinyRun(chunks []Chunk, gapsBelow batch.Offset) []Chunk {
	keep := len(chunks)
	for keep > 0 && chunks[keep-1].Bytes < p.tinyBytes() {
		keep--
	}
	for keep > 0 && keep < len(chunks) && chunks[keep-1].End < gapsBelow {
		keep++
	}
	if len(chunks)-keep < tinyRunMax {
		return chunks
	}
	return chunks[:keep]
}

// isBloated reports whether the chunks are much larger than the log has become through compaction.
// Each chunk counts 4 KiB more by default, which bounds their number too. The slack is 1 MiB.
func (p planner) isBloated(chunks []Chunk, now cut.Log) bool {
	cost := sizeOf(chunks) + int64(len(chunks))*(p.chunkBytes/4096)
	return cost > 2*now.Bytes+p.chunkBytes/16
}

func sizeOf(chunks []Chunk) (bytes int64) {
	for _, c := range chunks {
		bytes += c.Bytes
	}
	return bytes
}
