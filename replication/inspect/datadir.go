package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
)

// VerifyParallelMax bounds the number of directories that Verify reads concurrently.
const VerifyParallelMax = 16

// logCreationMax is the longest time that a server needs between creating a log's directory and its
// recovery-point file. That takes a few fsyncs.
const logCreationMax = time.Second

// VerifyOptions configure Verify. The callbacks are never called concurrently.
type VerifyOptions struct {
	FS      vfs.FS
	DataDir string
	Clock   clock.Clock // used to wait for a running server; the default is clock.Real
	// Parallel is the number of directories read concurrently, from 1 (the default) to
	// VerifyParallelMax.
	Parallel int
	// OnTotal is called first, with the total size of all segments.
	OnTotal func(bytes int64)
	// OnBytes is called with the bytes of segments that were read since the last call.
	OnBytes func(n int64)
	// OnFinding is called for each problem.
	OnFinding func(f log.Finding)
	// OnDir is called after each directory has been read.
	OnDir func(f VerifiedDir)
}

// VerifiedDir is the result for one subdirectory: the metadata, a partition, a Raft log, the index
// or the journal.
type VerifiedDir struct {
	Name     string // Name is "metadata", "index", "group N", or topic and partition.
	Dir      string
	Logs     []log.VerifySummary // for a partition, the staging log is second
	Problems int                 // the number of findings that are not merely informational
}

// Verify reads a whole data directory and checks its files against each other.
func Verify(ctx context.Context, o VerifyOptions) ([]VerifiedDir, error) {
	o.Parallel = min(max(o.Parallel, 1), VerifyParallelMax)
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	v := &dirVerification{o: o}
	v.out.isCorrupt = map[string]bool{}
	if err := log.InspectFormat(o.FS, o.DataDir); err != nil {
		return nil, err
	}
	if _, err := datadir.ReadFinishedRestore(o.FS, o.DataDir); err != nil {
		return nil, err
	}
	if err := datadir.CheckIdentityExists(o.FS, o.DataDir); err != nil {
		return nil, err
	}
	jobs, err := v.plan()
	if err != nil {
		return nil, err
	}
	if o.OnTotal != nil {
		o.OnTotal(v.totalBytes(jobs))
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(o.Parallel)
	for _, job := range jobs {
		group.Go(func() error { return v.run(ctx, job) })
	}
	if err = group.Wait(); err == nil {
		v.reportMissing()
	}
	return v.out.dirs, err
}

// dirVerification is the state of one call of Verify.
type dirVerification struct {
	o          VerifyOptions
	partitions map[string]partitionDir // set by plan

	out struct { // locked while a callback runs
		lockorder.Mutex[lockorder.Files]
		dirs      []VerifiedDir
		isCorrupt map[string]bool // the files that have been reported as such
	}
}

// verifyJob is one directory to verify.
type verifyJob struct {
	name, dir string
	logs      []string // the directories that contain its segments
	read      verifyRead
}

// verifyRead verifies a directory, and passes its findings to onFinding.
type verifyRead func(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error)

func (v *dirVerification) report(f log.Finding) {
	v.out.Lock()
	defer v.out.Unlock()
	if f.Severity == log.SeverityCorrupt {
		v.out.isCorrupt[f.File] = true
	}
	if v.o.OnFinding != nil {
		v.o.OnFinding(f)
	}
}

func (v *dirVerification) read(n int64) {
	v.out.Lock()
	defer v.out.Unlock()
	if v.o.OnBytes != nil {
		v.o.OnBytes(n)
	}
}

func (v *dirVerification) run(ctx context.Context, job verifyJob) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	findings := dirFindings{v: v, dir: job.dir}
	sums, err := job.read(ctx, job.dir, findings.add)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		// Report the error and continue with the other directories.
		findings.add(log.Finding{Severity: log.SeverityCorrupt, File: job.dir, Err: err})
	}
	findings.report()
	if findings.isDeleted {
		return nil
	}
	v.out.Lock()
	defer v.out.Unlock()
	f := VerifiedDir{Name: job.name, Dir: job.dir, Logs: sums, Problems: findings.problems}
	v.out.dirs = append(v.out.dirs, f)
	if v.o.OnDir != nil {
		v.o.OnDir(f)
	}
	return nil
}

// plan lists the directories to verify.
func (v *dirVerification) plan() ([]verifyJob, error) {
	path := v.o.FS.PathJoin
	meta := path(v.o.DataDir, datadir.Metadata)
	jobs := []verifyJob{{
		name: datadir.Metadata, dir: meta, logs: []string{path(meta, metadata.LogName)}, read: v.metadata,
	}}
	names, expected, err := v.topics(meta)
	if err != nil {
		return nil, err
	}
	if expected.isBroker {
		own, err := v.planBroker(&expected, names)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, own...)
	}
	v.partitions = expected.partitions
	for _, name := range names {
		dir := path(v.o.DataDir, datadir.Topics, name)
		job := verifyJob{name: expected.partitions[name].name, dir: dir, read: v.partition}
		job.logs = []string{job.dir, path(job.dir, datadir.Staging)}
		if expected.partitions[name].group.HasOneReplica() {
			job.read = v.onlyReplica
		}
		if job.name == "" {
			job.name = name
			v.report(log.Finding{
				Severity: log.SeverityInfo, File: job.dir, Err: errors.New("the directory belongs to no topic"),
			})
		}
		jobs = append(jobs, job)
	}
	indexDir := path(v.o.DataDir, datadir.Index)
	if _, err := v.o.FS.Stat(indexDir); err == nil {
		jobs = append(jobs, verifyJob{name: datadir.Index, dir: indexDir, read: v.index})
	}
	commits := path(v.o.DataDir, datadir.Journal)
	if _, err := v.o.FS.Stat(commits); err == nil {
		jobs = append(jobs, verifyJob{name: datadir.Journal, dir: commits, read: v.journal})
	}
	return jobs, nil
}

// topics returns the sorted names of the partition directories, and the layout that the metadata
// expects. It reports missing directories. It also reports the directories of deleted topics, and
// omits them from names.
func (v *dirVerification) topics(meta string) (names []string, expected layout, err error) {
	// Read the metadata first, because a single node creates a topic's directories before it adds the
	// topic there.
	expected, err = expectedLayout(v.o.FS, v.o.DataDir)
	if err != nil {
		v.report(log.Finding{Severity: log.SeverityCorrupt, File: meta, Err: err})
	}
	dir := v.o.FS.PathJoin(v.o.DataDir, datadir.Topics)
	names, err = v.o.FS.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, expected, err
	}
	slices.Sort(names)
	names = slices.DeleteFunc(names, func(name string) bool {
		if expected.isDeleted(name) {
			v.report(log.Finding{
				Severity: log.SeverityInfo, File: v.o.FS.PathJoin(dir, name),
				Err: fmt.Errorf("%s; it is being removed, or will be at the next start",
					expected.whyDeleted(name)),
			})
		}
		return expected.isDeleted(name)
	})
	if expected.isBroker {
		return names, expected, nil // See planBroker.
	}
	v.reportMissingDirs(expected, names)
	return names, expected, nil
}

// reportMissingDirs reports the partitions of a single node that are not among the sorted names.
func (v *dirVerification) reportMissingDirs(expected layout, names []string) {
	var isUnused func(subdir string) bool
	for _, subdir := range slices.Sorted(maps.Keys(expected.partitions)) {
		path := v.o.FS.PathJoin(v.o.DataDir, datadir.Topics, subdir)
		if _, ok := slices.BinarySearch(names, subdir); ok {
			continue
		}
		if isUnused == nil {
			isUnused = unusedPartitions(v.o.FS, v.o.DataDir)
		}
		f := log.Finding{
			Severity: log.SeverityCorrupt, File: path,
			Err: fmt.Errorf("the directory of partition %s is missing", expected.partitions[subdir].name),
		}
		if isUnused(subdir) {
			f.Severity = log.SeverityInfo
			f.Err = fmt.Errorf("%w; a start creates it unless the journal has records for it", f.Err)
		} else if IsDeleted(v.o.FS, path) {
			continue
		}
		v.report(f)
	}
}

// totalBytes returns the size of the segments that the jobs will read. It ignores errors, which the
// jobs report.
func (v *dirVerification) totalBytes(jobs []verifyJob) (sum int64) {
	for _, job := range jobs {
		for _, dir := range job.logs {
			names, err := v.o.FS.List(dir)
			if err != nil {
				continue
			}
			for _, name := range names {
				info, err := v.o.FS.Stat(v.o.FS.PathJoin(dir, name))
				if err == nil && log.IsSegmentName(name) {
					sum += info.Size()
				}
			}
		}
	}
	return sum
}

// metadata reads the snapshot and the commands.
func (v *dirVerification) metadata(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	snapshot := v.o.FS.PathJoin(dir, metadata.SnapshotName)
	_, _, err := metadata.InspectSnapshot(v.o.FS, snapshot)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		onFinding(log.Finding{Severity: log.SeverityCorrupt, File: snapshot, Err: err})
	}
	applied := v.o.FS.PathJoin(dir, metadata.AppliedName)
	if _, err := metadata.InspectApplied(v.o.FS, applied); err != nil &&
		!errors.Is(err, fs.ErrNotExist) {
		onFinding(log.Finding{Severity: log.SeverityCorrupt, File: applied, Err: err})
	}
	sum, err := log.Verify(v.o.FS.PathJoin(dir, metadata.LogName), log.VerifyOptions{
		FS: v.o.FS, OnFinding: onFinding, OnBytes: v.read,
		OnBatch: func(b log.BatchAt) error {
			err := metadata.InspectCommands(b.Batch, func(log.Offset, []byte) error { return nil })
			if err != nil {
				onFinding(log.Finding{
					Severity: log.SeverityCorrupt, File: b.File, Position: b.Position, Err: err,
				})
			}
			return ctx.Err()
		},
	})
	return []log.VerifySummary{sum}, err
}

func (v *dirVerification) partition(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	return VerifyPartition(dir, PartitionVerifyOptions{
		FS: v.o.FS, OnFinding: onFinding, OnBytes: v.read,
		OnBatch: func(log.BatchAt) error { return ctx.Err() },
		Await:   func() { v.awaitServer(ctx) },

		TierGeneration: tierGeneration(v.partitions[v.o.FS.PathBase(dir)].topic),
	})
}

// awaitServer gives a running server time to finish creating a log.
func (v *dirVerification) awaitServer(ctx context.Context) {
	if vfs.HolderOf(v.o.FS, v.o.DataDir).Pid == 0 {
		return
	}
	task.Sleep(v.o.Clock, logCreationMax, ctx.Done())
}

func (v *dirVerification) index(
	_ context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	return nil, index.Inspect(v.o.FS, dir, func(file string, err error) {
		f := log.Finding{Severity: log.SeverityDerived, File: file, Err: err}
		if errors.Is(err, index.ErrUnfinished) {
			f.Severity = log.SeverityInfo
		}
		onFinding(f)
	})
}

// journalReadsMax bounds the attempts to read a journal that appears corrupt. A running server
// recycles journal files, which can cause a false alarm.
const journalReadsMax = 3

func (v *dirVerification) journal(
	ctx context.Context, dir string, onFinding func(log.Finding),
) ([]log.VerifySummary, error) {
	j := &journalInspection{v: v}
	var corrupt *journal.CorruptError
	for attempt := 1; ; attempt++ {
		err := j.read(ctx, dir)
		switch {
		case err == nil:
			return nil, j.checkRefs(ctx, onFinding)
		case !errors.As(err, &corrupt):
			return nil, err
		case attempt == journalReadsMax:
			onFinding(log.Finding{
				Severity: log.SeverityCorrupt, File: corrupt.File, Position: corrupt.Position, Err: corrupt.Err,
			})
			return nil, nil
		}
	}
}
