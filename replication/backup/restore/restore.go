package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// Run restores a backup into a data directory. The directory must be empty, or have an earlier
// restore on which no server has started. Run then fetches only what the directory lacks.
//
// If the first restore into a directory fails, no server starts on it until another Run succeeds.
// An update fetches all chunks before it changes anything, so the directory keeps its earlier
// backup if the store fails or ctx ends.
func Run(ctx context.Context, s objectstore.Store, o Options) (*Result, error) {
	if err := o.prepare(); err != nil {
		return nil, err
	}
	return restoreNext(ctx, s, &o, false)
}

// restoreNext is Run. With onlyForward it refuses a backup that is older than the directory's.
func restoreNext(
	ctx context.Context, s objectstore.Store, o *Options, onlyForward bool,
) (*Result, error) {
	state, err := inspectTarget(o.FS, o.DataDir)
	if err != nil {
		return nil, err
	}
	// An interrupted update has all that it needs, so it is finished even if the store is gone.
	var finished *Result
	var finishErr error
	if state != nil && !state.IsComplete {
		var m *backup.Manifest
		if m, finishErr = savedManifest(ctx, downloadsOf(o)); m != nil && m.ID == state.Backup {
			finished, finishErr = restore(ctx, s, o, m, false)
		}
	}
	result, err := restoreFromStore(ctx, s, o, onlyForward)
	switch {
	case err != nil && finished != nil:
		return nil, fmt.Errorf("%w; the interrupted update to backup %s is now complete, and a server "+
			"can start on %s", err, finished.Backup.ID, o.DataDir)
	case err != nil:
		return nil, errors.Join(err, finishErr)
	case finished != nil && result.IsUnchanged:
		return finished, nil
	}
	return result, nil
}

func downloadsOf(o *Options) objectstore.Store {
	return objectstore.NewDir(o.FS, o.FS.PathJoin(o.DataDir, datadir.Downloads))
}

// run is one attempt to make the data directory match one backup.
type run struct {
	*layout
	o      *Options
	chunks *fetcher
	// before is the state of the directory's earlier restore, or nil.
	before *datadir.RestoreState
	// isClean is set if the earlier restore is complete. Its logs are then durable, and must stay
	// usable until all chunks are downloaded.
	isClean bool
	// isOlder is set if the logs may have batches from a later backup.
	isOlder bool
	// remote is nil until the remote storage has all that the backup needs.
	remote *remoteArea
}

func (r *run) path(names ...string) string {
	return r.o.FS.PathJoin(append([]string{r.o.DataDir}, names...)...)
}

func restore(
	ctx context.Context, s objectstore.Store, o *Options, m *backup.Manifest, onlyForward bool,
) (result *Result, err error) {
	r := &run{o: o, chunks: newFetcher(m, s, downloadsOf(o), o)}
	r.layout, err = newLayout(m, o)
	if err != nil {
		return nil, err
	}
	// The first look takes no lock: that would change a directory that is refused, and could make a
	// server's start fail when there is nothing to do.
	if result, err := r.inspect(onlyForward); result != nil || err != nil {
		return result, err
	}
	isChecked := r.before == nil
	if isChecked {
		if err := r.checkResources(ctx); err != nil {
			return nil, err
		}
	}
	dir, err := log.OpenDir(o.FS, o.DataDir, o.Clock.Now())
	if err != nil {
		return nil, err
	}
	defer func() {
		if err = errors.Join(err, dir.Close()); err != nil {
			result = nil
		}
	}()
	if result, err := r.inspect(onlyForward); result != nil || err != nil {
		return result, err
	}
	if r.before != nil || !isChecked {
		if err := r.prepareUpdate(ctx); err != nil {
			return nil, err
		}
	}
	return r.write(ctx)
}

// inspect reads the state of the directory. It returns a result if there is nothing to do.
func (r *run) inspect(onlyForward bool) (_ *Result, err error) {
	r.isClean, r.isOlder = false, false
	r.before, err = inspectTarget(r.o.FS, r.o.DataDir)
	if r.before == nil {
		return nil, err
	}
	m, before := r.manifest, r.before
	r.isClean, r.isOlder = before.IsComplete, m.ID < before.Newest
	switch {
	case before.Source != m.ClusterID:
		return nil, fmt.Errorf("%w: backup %s is of cluster %s, but %s was restored from cluster %s; "+
			"check the location, or use an empty directory", ErrOtherCluster, m.ID, m.ClusterID,
			r.o.DataDir, before.Source)
	case onlyForward && r.isOlder && r.isClean:
		return nil, fmt.Errorf("%w: the store has backup %s, and %s keeps backup %s; to go back, "+
			"restore once without --follow", ErrOlderBackup, m.ID, r.o.DataDir, before.Backup)
	case r.isClean && before.Digest == r.digest && before.Node == r.o.NodeID:
		result := r.result(before)
		result.IsUpdate, result.IsUnchanged = true, true
		return result, nil
	}
	return nil, nil
}

// prepareUpdate plans the changes to an earlier restore. If that is complete, it also uploads and
// downloads all that the changes need.
func (r *run) prepareUpdate(ctx context.Context) error {
	if err := r.chunks.findDownloads(ctx); err != nil {
		return err
	}
	if err := r.eachReplica(ctx, r.plan); err != nil {
		return err
	}
	if err := r.checkResources(ctx); err != nil || !r.isClean {
		return err
	}
	if err := r.upload(ctx); err != nil {
		return err
	}
	err := r.eachReplica(ctx, func(ctx context.Context, p *replica) error {
		return r.chunks.download(ctx, slices.Concat(p.missing(0), p.missing(1)))
	})
	if err != nil {
		return err
	}
	return r.chunks.saveManifest(ctx)
}

const (
	// indexShare is the ratio of a log's size to that of its indexes, rounded down.
	indexShare = 128
	// partitionBytes covers the small files of a partition, or of a Raft group.
	partitionBytes = 32 << 10
)

// checkResources fails unless the store has the chunks that the plan needs, and the disk has room.
func (r *run) checkResources(ctx context.Context) error {
	var wanted []backup.Partition
	var fetched, needed int64
	for _, p := range r.replicas {
		if p.isCurrent {
			continue
		}
		one := *p.Partition
		for kind := range one.Logs {
			size := sizeOf(p.missing(kind))
			// The logs are written concurrently, so one that shrinks does not make room for another.
			needed += max(0, size+size/indexShare-p.steps[kind].freed)
			one.Logs[kind].Chunks = slices.DeleteFunc(slices.Clone(p.missing(kind)), r.chunks.isDownloaded)
			fetched += sizeOf(one.Logs[kind].Chunks)
		}
		needed += partitionBytes
		if len(one.Logs[0].Chunks)+len(one.Logs[1].Chunks) > 0 {
			wanted = append(wanted, one)
		}
	}
	if r.isClean {
		needed += fetched
	} else if r.before == nil {
		needed += int64(topology.GroupsByBroker(r.image)[r.o.NodeID]) * partitionBytes
	}
	if err := checkSpace(r.o.FS, r.o.DataDir, needed); err != nil || len(wanted) == 0 {
		return err
	}
	r.chunks.advance(0, fetched)
	return backup.CheckChunks(ctx, r.chunks.remote, wanted)
}

// writing returns the context for local work. An update does not stop once it has begun to write,
// because no server could start on the directory.
func (r *run) writing(ctx context.Context) context.Context {
	if r.isClean {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// write applies the plan.
func (r *run) write(ctx context.Context) (*Result, error) {
	m, fsys, dir := r.manifest, r.o.FS, r.o.DataDir
	state := &datadir.RestoreState{
		Backup: m.ID, Source: m.ClusterID, ClusterID: r.digest, Node: r.o.NodeID, Digest: r.digest,
		Newest: m.ID, TakenAt: m.TakenAt, HasUploaded: r.remote != nil || r.hadUploaded(),
	}
	if !r.image.IsCluster() {
		state.ClusterID = cluster.NewClusterID()
	}
	if r.isOlder {
		state.Newest = r.before.Newest
	}
	for _, step := range []func() error{
		ctx.Err,
		func() error { return log.RaiseFormat(fsys, dir) },
		func() error { return state.Write(fsys, dir) },
		func() error { return r.upload(ctx) },
		r.removeUnwanted,
		r.makePartitionDirs,
		func() error { return r.eachReplica(r.writing(ctx), r.writeNamedPartition) },
		r.writeTierStates,
		func() error { return r.writeMetadata(state.ClusterID) },
		func() error { return fsys.SyncDir(dir) },
		func() error {
			state.IsComplete, state.Newest = true, m.ID
			return state.Write(fsys, dir)
		},
		func() error { return fsys.RemoveAll(r.path(datadir.Downloads)) },
	} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("restore backup %s into %s: %w", m.ID, dir, err)
		}
	}
	result := r.result(state)
	result.IsUpdate, result.FetchedBytes = r.before != nil, r.chunks.advance(0, 0)
	if err := r.collect(ctx); err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("Objects of earlier backups stay in remote "+
			"storage for now (%v).", err))
	}
	return result, nil
}

func (r *run) writeNamedPartition(ctx context.Context, p *replica) error {
	if err := r.writePartition(ctx, p); err != nil {
		return fmt.Errorf("partition %s: %w", p.Name(), err)
	}
	return nil
}

// eachReplica calls fn for all replicas, and stops at the first error. It runs more of them at once
// than there are buffers, because a small partition mostly waits for syncs.
func (r *run) eachReplica(ctx context.Context, fn func(context.Context, *replica) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(2 * r.o.Workers)
	for _, p := range r.replicas {
		call := func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return fn(ctx, p)
		}
		if r.o.Workers > 1 {
			group.Go(call)
		} else if err := call(); err != nil {
			return errors.Join(err, group.Wait())
		}
	}
	return group.Wait()
}
