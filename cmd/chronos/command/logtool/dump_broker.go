package logtool

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

func (d *dumper) identity(path string) error {
	id, err := datadir.ReadIdentity(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	return d.header("broker", path, kv("cluster", id.ClusterID), kv("node", id.Node),
		kv("life", id.Incarnation))
}

func (d *dumper) applied(path string) error {
	end, err := metadata.InspectApplied(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	return d.header("applied", path, kv("end", end))
}

// raftRecord dumps a batch of a Raft log: the member's hard state, a Raft snapshot if there is one,
// and the marks (Raft entries that carry log end offsets).
func (d *dumper) raftRecord(b batch.Batch) error {
	w, err := raftgroup.InspectRecord(b)
	if err != nil {
		return err
	}
	line := dumpLine{kind: "member", depth: 2, fields: []dumpField{
		kv("id", w.Member), kv("term", w.Term), kv("vote", w.Vote), kv("commit", w.Commit),
		kv("whole", w.Durable), kv("copying", w.Copying), kv("keep", w.Keep),
	}}
	if w.Fault != raftgroup.Healthy {
		line.fields = append(line.fields, kv("lost", w.Fault.String()))
	}
	err = d.out.line(line)
	if err == nil && w.Snapshot != nil {
		err = d.mark("state", w.Snapshot)
	}
	for i := 0; err == nil && i < len(w.Marks); i++ {
		err = d.mark("mark", &w.Marks[i])
	}
	return err
}

func (d *dumper) mark(kind string, m *raftgroup.MarkInfo) error {
	err := d.out.line(dumpLine{kind: kind, depth: 2, fields: []dumpField{
		kv("index", m.Index), kv("term", m.Term), kv("partitions", len(m.Ends)),
	}})
	for i := 0; err == nil && d.o.records && i < len(m.Ends); i++ {
		p := &m.Ends[i]
		err = d.out.line(dumpLine{kind: "ends", depth: 3, fields: []dumpField{
			kv("partition", p.Partition), kv("log", p.Ends[progress.PartitionLog]),
			kv("staging", p.Ends[progress.Staging]),
		}})
	}
	return err
}
