package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// step is the plan for one log.
type step struct {
	// keeps is set if the local log agrees with the backup as far as both go. Otherwise it is emptied.
	keeps bool
	// first is the index of the first chunk that has batches to append.
	first int
	// isCurrent is set if the local log has the same offsets as the backup.
	isCurrent bool
	// freed is the size of a local log that is emptied.
	freed int64
}

// missing returns the chunks that a log needs.
func (p *replica) missing(kind int) []backup.Chunk {
	return p.Logs[kind].Chunks[p.steps[kind].first:]
}

// localLog describes a log in the data directory.
type localLog struct {
	start, end, gapsBelow batch.Offset
	bytes                 int64
}

// garbageBytesMax is how much a compacted log may exceed twice its size in the backup.
const garbageBytesMax = 1 << 20

// mayKeep reports whether the local log is usable, provided that it has the same history as want.
// isOlder is set if the local log may come from a later backup.
func mayKeep(have localLog, want *backup.Log, isOlder bool) bool {
	switch {
	case have.start > want.Start || have.end <= want.Start:
		return false
	case have.end < want.GapsBelow:
		// The source may have removed a local record together with the record that ends it.
		return false
	case isOlder && have.gapsBelow > have.start:
		// A local record may have been removed because of one that the older backup lacks.
		return false
	default:
		return want.GapsBelow <= want.Start || have.bytes <= 2*sizeOf(want.Chunks)+garbageBytesMax
	}
}

// plan compares the logs of a partition with the backup. It changes no data.
func (r *run) plan(ctx context.Context, p *replica) error {
	p.isCurrent = r.isClean
	for kind := range p.Logs {
		dir := r.logDir(p, kind)
		if _, err := r.o.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			p.isCurrent = p.isCurrent && kind == int(progress.Staging) && p.Logs[kind].End == 0
			continue
		}
		l, err := r.openLog(p, kind, r.isClean)
		if err == nil {
			p.steps[kind], err = r.compare(ctx, p, kind, l)
			err = errors.Join(err, l.Close())
		}
		if errors.Is(err, log.ErrCorrupt) {
			p.steps, p.isDamaged, p.isCurrent = [2]step{}, true, false
			return nil
		}
		if err != nil {
			return fmt.Errorf("check partition %s: %w", p.Name(), err)
		}
		p.isCurrent = p.isCurrent && p.steps[kind].isCurrent
	}
	snapshot, err := r.readSnapshot(p)
	p.isCurrent = p.isCurrent && bytes.Equal(snapshot, p.Producers)
	return err
}

// compare decides how a local log becomes the log of the backup.
func (r *run) compare(ctx context.Context, p *replica, kind int, l *log.Log) (step, error) {
	want, have := &p.Logs[kind], localLog{l.Start(), l.End(), l.GapsBelow(), l.Size()}
	rewrite := step{freed: have.bytes}
	if len(want.Chunks) == 0 {
		isSame := have.start == want.End && have.end == want.End && have.gapsBelow <= want.End
		// Only a crash during a Reset leaves an empty log with epochs or gaps that do not apply.
		rewrite.isCurrent, rewrite.keeps = isSame && r.isClean, isSame && r.isClean
		return rewrite, nil
	}
	if !mayKeep(have, want, r.isOlder) {
		return rewrite, nil
	}
	shared := min(have.end, want.End)
	at := slices.IndexFunc(want.Chunks, func(c backup.Chunk) bool { return c.End >= shared })
	own, ok, err := lastBefore(l, shared)
	if err != nil || !ok {
		return rewrite, err
	}
	c := want.Chunks[at]
	if c.End == shared {
		ok, at = c.Last == own, at+1
	} else if ok, err = r.chunks.hasBatch(ctx, c, shared, own); err != nil {
		return rewrite, err
	}
	if !ok {
		return rewrite, nil
	}
	isCurrent := have.start == want.Start && have.end == want.End
	return step{keeps: true, first: at, isCurrent: isCurrent}, nil
}

// lastBefore identifies the batch that ends at an offset above the log's start, if there is one.
func lastBefore(l *log.Log, end batch.Offset) (id cut.BatchID, ok bool, err error) {
	err = l.Headers(end-1, end, func(h batch.Batch, _ int) error {
		if h.LastOffset() == end-1 {
			id, ok = cut.IDOf(h), true
		}
		return nil
	})
	return id, ok, err
}

// readSnapshot returns the partition's local producer snapshot, or nil.
func (r *run) readSnapshot(p *replica) ([]byte, error) {
	data, err := r.o.FS.ReadFile(r.snapshotPath(p))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the producer snapshot of partition %s: %w", p.Name(), err)
	}
	return data, nil
}

func (r *run) snapshotPath(p *replica) string {
	return r.path(datadir.Topics, p.dirName(), datadir.ProducerSnapshot)
}

func (r *run) logDir(p *replica, kind int) string {
	if kind == int(progress.Staging) {
		return r.path(datadir.Topics, p.dirName(), datadir.Staging)
	}
	return r.path(datadir.Topics, p.dirName())
}
