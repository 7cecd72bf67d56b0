package partition

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// Stats is what a partition holds, and has done since the start.
type Stats struct {
	Traffic    Traffic
	Log        LogStats // of the partition log
	Staging    LogStats // zero while nothing was ever staged, as Schedule is
	Schedule   timer.Stats
	MessageIDs dedup.Stats
}

// LogStats are the figures of one of the two logs.
type LogStats struct {
	Bytes    int64
	Segments int
	Counted  log.Stats
}

// Stats returns the partition's figures. It takes short locks only.
func (p *Partition) Stats() Stats {
	all := Stats{Traffic: p.traffic.load(), Log: logStats(p.log), MessageIDs: p.ids.Stats()}
	if s := p.stage.Load(); s != nil {
		all.Staging, all.Schedule = logStats(s.log), s.schedule.Stats()
	}
	return all
}

func logStats(l *log.Log) LogStats {
	return LogStats{Bytes: l.Size(), Segments: l.Segments(), Counted: l.Stats()}
}

// traffic counts what goes through a partition. It is added to once for each batch or answer, never
// for a record.
type traffic struct {
	bytesIn, recordsIn            atomic.Int64
	duplicates                    atomic.Int64
	bytesOut, recordsOut          atomic.Int64
	deletedBytes, deletedSegments atomic.Int64
}

// Traffic is what went through partitions since the start.
type Traffic struct {
	BytesIn, RecordsIn   int64 // accepted, into either log; a producer's retries are not counted again
	Duplicates           int64 // records among them that were dropped, as their message id came before
	BytesOut, RecordsOut int64 // put into answers
	DeletedBytes         int64 // by retention and DeleteRecords
	DeletedSegments      int64
}

func (t *traffic) appended(bytes, records int) {
	t.bytesIn.Add(int64(bytes))
	t.recordsIn.Add(int64(records))
}

func (t *traffic) deleted(bytes int64, segments int) {
	t.deletedBytes.Add(bytes)
	t.deletedSegments.Add(int64(segments))
}

func (t *traffic) load() Traffic {
	return Traffic{
		BytesIn: t.bytesIn.Load(), RecordsIn: t.recordsIn.Load(), Duplicates: t.duplicates.Load(),
		BytesOut: t.bytesOut.Load(), RecordsOut: t.recordsOut.Load(),
		DeletedBytes: t.deletedBytes.Load(), DeletedSegments: t.deletedSegments.Load(),
	}
}

// Add adds other counts.
func (t *Traffic) Add(o Traffic) {
	t.BytesIn += o.BytesIn
	t.RecordsIn += o.RecordsIn
	t.Duplicates += o.Duplicates
	t.BytesOut += o.BytesOut
	t.RecordsOut += o.RecordsOut
	t.DeletedBytes += o.DeletedBytes
	t.DeletedSegments += o.DeletedSegments
}

// Served counts what an answer to a client holds of the partition.
func (p *Partition) Served(bytes, records int) {
	p.traffic.bytesOut.Add(int64(bytes))
	p.traffic.recordsOut.Add(int64(records))
}

// DiskBytes is the size of both logs.
func (p *Partition) DiskBytes() int64 {
	n := p.log.Size()
	if s := p.stage.Load(); s != nil {
		n += s.log.Size()
	}
	return n
}
