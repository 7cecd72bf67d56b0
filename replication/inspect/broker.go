package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A broker makes folders after its metadata names them, and a crash may come in between. So one
// that is missing is damage only if another file knows of something in it.

// planBroker checks the small files that only a broker has, and lists the own logs of its groups.
// there are the folders of partitions.
func (v *dirVerification) planBroker(named *folders, there []string) ([]verifyJob, error) {
	fsys := v.o.FS
	path := fsys.PathJoin(v.o.DataDir, datadir.Broker)
	if _, err := datadir.ReadIdentity(fsys, path); err != nil {
		v.report(log.Finding{Grade: log.GradeDamage, File: path, Err: err})
	}
	dir := fsys.PathJoin(v.o.DataDir, datadir.Groups)
	names, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	slices.Sort(names)
	absent := map[group.PartitionID]string{} // The jobs only read it.
	lost := map[metadata.ReplicaGroupID]bool{}
	for folder, p := range named.partitions {
		path := fsys.PathJoin(v.o.DataDir, datadir.Topics, folder)
		if _, ok := slices.BinarySearch(there, folder); !ok {
			absent[group.PartitionID(p.meta.Number)] = path
		} else if !slices.Contains(names, named.groups[p.meta.Group]) {
			_, err := fsys.Stat(fsys.PathJoin(path, log.NoteName))
			lost[p.meta.Group] = lost[p.meta.Group] || err == nil
		}
	}
	for _, id := range slices.Sorted(maps.Keys(lost)) {
		if lost[id] {
			v.report(log.Finding{
				Grade: log.GradeDamage, File: fsys.PathJoin(dir, named.groups[id]),
				Err: fmt.Errorf("the folder of group %d is missing, and its partitions have logs", id),
			})
		}
	}
	var jobs []verifyJob
	for _, name := range names {
		folder := fsys.PathJoin(dir, name)
		jobs = append(jobs, verifyJob{
			name: "group " + name, dir: folder, logs: []string{folder},
			read: (&ownLogVerification{v: v, absent: absent}).read,
		})
	}
	return jobs, nil
}

// ownLogVerification is one reading of a group's own log.
type ownLogVerification struct {
	v      *dirVerification
	absent map[group.PartitionID]string // the folders of partitions that were not there
	marked map[string]bool              // of those, the ones that it has marks of
}

func (o *ownLogVerification) read(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	o.marked = map[string]bool{}
	fsys := o.v.o.FS
	sum, err := log.Verify(dir, log.VerifyOptions{
		FS: fsys, OnFinding: onFinding, OnBytes: o.v.read, Await: func() { o.v.awaitServer(ctx) },
		OnBatch: func(b log.BatchAt) error {
			if w, err := group.InspectRecord(b.Batch); err != nil {
				onFinding(log.Finding{Grade: log.GradeDamage, File: b.File, Position: b.Position, Err: err})
			} else {
				o.note(w)
			}
			return ctx.Err()
		},
	})
	for _, folder := range slices.Sorted(maps.Keys(o.marked)) {
		if _, err := fsys.Stat(folder); errors.Is(err, fs.ErrNotExist) && !IsDeleted(fsys, folder) {
			onFinding(log.Finding{
				Grade: log.GradeDamage, File: folder,
				Err: fmt.Errorf("the folder of a partition is missing, and %s names records in it", dir),
			})
		}
	}
	return []log.VerifySummary{sum}, err
}

func (o *ownLogVerification) note(w *group.Written) {
	marks := w.Marks
	if w.State != nil {
		marks = append(marks, *w.State)
	}
	for _, m := range marks {
		for _, p := range m.Ends {
			if folder, ok := o.absent[p.Partition]; ok && p.Ends != (group.Ends{}) {
				o.marked[folder] = true
			}
		}
	}
}
