package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// A broker creates directories after the metadata lists them, and may crash in between. A missing
// directory is therefore corruption only if another file refers to data in it.

// planBroker checks the files that only a broker has, and returns a job for each Raft log. present
// lists the partition directories that exist.
func (v *dirVerification) planBroker(expected *layout, present []string) ([]verifyJob, error) {
	fsys := v.o.FS
	path := fsys.PathJoin(v.o.DataDir, datadir.Broker)
	if _, err := datadir.ReadIdentity(fsys, path); err != nil {
		v.report(log.Finding{Severity: log.SeverityCorrupt, File: path, Err: err})
	}
	v.checkApplied()
	dir := fsys.PathJoin(v.o.DataDir, datadir.Groups)
	names, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	slices.Sort(names)
	absent := map[raftgroup.PartitionID]string{} // The jobs only read it.
	lost := map[metadata.ReplicaGroupID]bool{}
	for subdir, p := range expected.partitions {
		path := fsys.PathJoin(v.o.DataDir, datadir.Topics, subdir)
		if _, ok := slices.BinarySearch(present, subdir); !ok {
			absent[raftgroup.PartitionID(p.meta.Number)] = path
		} else if !expected.hasRaftLog(p.meta.Group, names) {
			_, err := fsys.Stat(fsys.PathJoin(path, log.RecoveryPointName))
			lost[p.meta.Group] = lost[p.meta.Group] || err == nil
		}
	}
	for _, id := range slices.Sorted(maps.Keys(lost)) {
		if lost[id] {
			v.report(log.Finding{
				Severity: log.SeverityCorrupt, File: fsys.PathJoin(dir, expected.groups[id]),
				Err: fmt.Errorf("the directory of replica group %d is missing, but its partitions have logs",
					id),
			})
		}
	}
	var jobs []verifyJob
	for _, name := range names {
		subdir := fsys.PathJoin(dir, name)
		jobs = append(jobs, verifyJob{
			name: "group " + name, dir: subdir, logs: []string{subdir},
			read: (&raftLogVerification{v: v, absent: absent}).read,
		})
	}
	return jobs, nil
}

// raftLogVerification is the state of verifying one Raft log.
type raftLogVerification struct {
	v          *dirVerification
	absent     map[raftgroup.PartitionID]string // the partition directories that are missing
	referenced map[string]bool                  // the missing directories that Raft entries refer to
}

func (o *raftLogVerification) read(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	o.referenced = map[string]bool{}
	fsys := o.v.o.FS
	sum, err := log.Verify(dir, log.VerifyOptions{
		FS: fsys, OnFinding: onFinding, OnBytes: o.v.read, Await: func() { o.v.awaitServer(ctx) },
		OnBatch: func(b log.BatchAt) error {
			if w, err := raftgroup.InspectRecord(b.Batch); err != nil {
				onFinding(log.Finding{
					Severity: log.SeverityCorrupt, File: b.File, Position: b.Position, Err: err,
				})
			} else {
				o.record(w)
			}
			return ctx.Err()
		},
	})
	for _, subdir := range slices.Sorted(maps.Keys(o.referenced)) {
		if _, err := fsys.Stat(subdir); errors.Is(err, fs.ErrNotExist) && !IsDeleted(fsys, subdir) {
			onFinding(log.Finding{
				Severity: log.SeverityCorrupt, File: subdir,
				Err: fmt.Errorf("the directory of a partition is missing, but %s refers to records in it", dir),
			})
		}
	}
	return []log.VerifySummary{sum}, err
}

func (o *raftLogVerification) record(w *raftgroup.RecordInfo) {
	marks := w.Marks
	if w.Snapshot != nil {
		marks = append(marks, *w.Snapshot)
	}
	for _, m := range marks {
		for _, p := range m.Ends {
			if subdir, ok := o.absent[p.Partition]; ok && p.Ends != (raftgroup.Ends{}) {
				o.referenced[subdir] = true
			}
		}
	}
}

// checkApplied reports a missing file that says how many of a broker's commands are committed.
func (v *dirVerification) checkApplied() {
	fsys, dir := v.o.FS, v.o.FS.PathJoin(v.o.DataDir, datadir.Metadata)
	noted, err := inventory.Read(fsys, v.o.DataDir, zap.NewNop())
	path := fsys.PathJoin(dir, metadata.AppliedName)
	if _, statErr := fsys.Stat(path); err != nil || !errors.Is(statErr, fs.ErrNotExist) {
		return
	}
	// A new broker has only its snapshot at first, and an unfinished bootstrap has no Raft log.
	_, end, _ := metadata.InspectSnapshot(fsys, fsys.PathJoin(dir, metadata.SnapshotName))
	if int64(end) < noted.Number(datadir.Metadata) && noted.Has(datadir.Groups+"/0") {
		v.report(log.Finding{Severity: log.SeverityCorrupt, File: path, Err: fs.ErrNotExist})
	}
}

// onlyReplica verifies a partition that no other broker has. Unlike a single node, a broker needs a
// producer snapshot that covers the deleted batches. Other replicas lack it during a transfer.
func (v *dirVerification) onlyReplica(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	sums, err := v.partition(ctx, dir, onFinding)
	path := v.o.FS.PathJoin(dir, datadir.ProducerSnapshot)
	data, _ := v.o.FS.ReadFile(path) // It is read last, so that it cannot be older than the logs.
	ends := producers.ResumeReplay(data).Snapshot.Ends
	for kind, sum := range sums {
		if dropped := max(sum.Start, sum.GapsBelow); ends[kind] < dropped {
			onFinding(log.Finding{Severity: log.SeverityCorrupt, File: path, Err: fmt.Errorf(
				"the producer snapshot is missing, or does not cover %s below offset %d", sum.Dir, dropped)})
		}
	}
	return sums, err
}
