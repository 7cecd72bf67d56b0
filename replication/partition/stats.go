package partition

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// Stats describes a partition's size, and its activity since it was opened.
type Stats struct {
	Traffic    Traffic
	Log        LogStats // the partition log
	Staging    LogStats // zero, like Schedule, if there is no staging log
	Schedule   timer.Stats
	MessageIDs dedup.Stats
}

// LogStats describes one of the two logs.
type LogStats struct {
	Bytes    int64
	Segments int
	Counters log.Stats
}

// Stats returns the partition's statistics. It holds locks only briefly.
func (p *Partition) Stats() Stats {
	all := Stats{Traffic: p.traffic.load(), Log: logStats(p.log), MessageIDs: p.ids.Stats()}
	if s := p.staging.Load(); s != nil {
		all.Staging, all.Schedule = logStats(s.log), s.schedule.Stats()
	}
	return all
}

func logStats(l *log.Log) LogStats {
	return LogStats{Bytes: l.Size(), Segments: l.Segments(), Counters: l.Stats()}
}

// traffic holds the counters behind Traffic. They are updated once for each batch or response,
// never for each record.
type traffic struct {
	bytesIn, recordsIn            atomic.Int64
	duplicates                    atomic.Int64
	bytesOut, recordsOut          atomic.Int64
	deletedBytes, deletedSegments atomic.Int64
}

// Traffic counts the data that has passed through one or more partitions since startup.
type Traffic struct {
	BytesIn, RecordsIn   int64 // appended to either log, without producer retries
	Duplicates           int64 // incoming records dropped for a duplicate message ID
	BytesOut, RecordsOut int64 // sent in fetch responses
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

// Add adds the counts in o to t.
func (t *Traffic) Add(o Traffic) {
	t.BytesIn += o.BytesIn
	t.RecordsIn += o.RecordsIn
	t.Duplicates += o.Duplicates
	t.BytesOut += o.BytesOut
	t.RecordsOut += o.RecordsOut
	t.DeletedBytes += o.DeletedBytes
	t.DeletedSegments += o.DeletedSegments
}

// CountFetched counts the bytes and records of the partition in one fetch response.
func (p *Partition) CountFetched(bytes, records int) {
	p.traffic.bytesOut.Add(int64(bytes))
	p.traffic.recordsOut.Add(int64(records))
	if records > 0 {
		p.node.activity.consumed.Add(int64(records))
	}
}

// countProduced counts a producer's batch, of which some records become pending.
func (p *Partition) countProduced(b batch.Batch, scheduled int64) {
	p.traffic.appended(len(b), b.Count())
	p.node.activity.produced.Add(int64(b.Count()))
	if scheduled > 0 {
		p.node.activity.scheduled.Add(scheduled)
	}
}

// activity holds the counters behind Activity. Like traffic, they are updated once for each batch.
type activity struct {
	produced, scheduled, consumed atomic.Int64
	deliveries                    timer.Totals
}

// Activity counts the records of all partitions of a node since startup. Only a leader counts a
// record, and the coordinators' own records are left out.
type Activity struct {
	Produced  int64          `json:"Produced,omitempty"`
	Scheduled int64          `json:"Scheduled,omitempty"` // the part of Produced that became pending
	Delivered int64          `json:"Delivered,omitempty"`
	Consumed  int64          `json:"Consumed,omitempty"` // sent in Fetch and ShareFetch responses
	Lateness  timer.Lateness `json:"Lateness,omitzero"`
}

// Activity reads a few counters, however many partitions the node has.
func (n *Node) Activity() Activity {
	a := Activity{Scheduled: n.activity.scheduled.Load(), Consumed: n.activity.consumed.Load()}
	a.Produced = n.activity.produced.Load()
	a.Delivered, a.Lateness = n.activity.deliveries.Load()
	return a
}

// DiskBytes is the size of both logs.
func (p *Partition) DiskBytes() int64 {
	n := p.log.Size()
	if s := p.staging.Load(); s != nil {
		n += s.log.Size()
	}
	return n
}
