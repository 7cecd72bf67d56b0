package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file unshares: it copies extents from shared files into their segment's own file, and then
// removes them from the segment's map. The recovery state is the content of the recovery-point
// file.

// unshareStepBytes is how much is copied while truncations, retention and repairs have to wait.
const unshareStepBytes = 1 << 20

// errUnshareStale ends the unsharing of a segment that was removed, replaced or truncated.
var errUnshareStale = errors.New("the segment has changed")

// unshareRequest selects what to unshare.
type unshareRequest struct {
	files  shared.Span
	wants  func(e shared.Extent) bool // chooses among the extents in those files
	onStep func(bytes int) bool       // returns false to stop
}

// unshare continues after a segment that fails, and returns all errors.
func (l *Log) unshare(r unshareRequest) (errs error) {
	for _, s := range l.set.Load().list {
		if s.extents.Load() == nil || !s.acquire() {
			continue
		}
		u := &unsharer{unshareRequest: r, l: l, s: s, truncations: l.truncations.Load()}
		err := u.run()
		s.release()
		if errors.Is(err, ErrClosed) || errors.Is(err, ErrFailed) {
			return err
		}
		if err != nil && !errors.Is(err, errUnshareStale) {
			errs = errors.Join(errs, fmt.Errorf("unshare segment %s: %w", s.path, err))
		}
	}
	return errs
}

// unsharer is the unsharing of one pinned segment.
type unsharer struct {
	unshareRequest
	l           *Log
	s           *segment
	truncations int64 // value of Log.truncations before the extents were chosen
	buf         []byte
}

func (u *unsharer) run() error {
	extents, err := u.s.extents.Load().InFiles(u.files)
	extents = slices.DeleteFunc(extents, func(e shared.Extent) bool { return !u.wants(e) })
	if err != nil || len(extents) == 0 {
		return err
	}
	if err := u.coverByState(extents[len(extents)-1].End()); err != nil {
		return err
	}
	for rest := extents; len(rest) > 0; rest = extentsFrom(rest, sharedEnd(rest[0].Pos, rest)) {
		for from, end := rest[0].Pos, sharedEnd(rest[0].Pos, rest); from < end; {
			to := min(alignDown(from)+unshareStepBytes, end)
			if err := u.copyRange(from, to); err != nil {
				return err
			}
			if !u.onStep(int(to - from)) {
				return ErrClosed
			}
			from = to
		}
	}
	return u.drop(extents)
}

// checkLocked returns an error if the segment is no longer what was planned for. The caller holds
// l.swapping or l.flushing.
func (u *unsharer) checkLocked() error {
	set := u.l.set.Load()
	i := set.find(u.s.base)
	if i < 0 || set.list[i] != u.s || u.l.truncations.Load() != u.truncations {
		return errUnshareStale
	}
	return u.l.writable()
}

// coverByState makes both checkpoint slots of the recovery state cover the segment up to end.
// No replay can then restore an extent below it, whose shared file may be gone by then.
func (u *unsharer) coverByState(end int64) error {
	l := u.l
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if err := u.checkLocked(); err != nil {
		return err
	}
	l.mu.Lock()
	synced := l.mu.syncedTo
	l.mu.Unlock()
	if synced.segment < u.s.base || synced.segment == u.s.base && synced.pos < end {
		if _, err := l.flushLocked(flushOptions{limiter: l.o.Buffers.limiter()}); err != nil {
			return err
		}
	}
	for range checkpointSlots {
		state := l.flushing.file.state
		state.journalFrom = l.journalFrom()
		if err := l.storeStateLocked(state); err != nil {
			return err
		}
	}
	return nil
}

// copyRange writes the shared bytes [from, to) to the segment's file, without a sync.
func (u *unsharer) copyRange(from, to int64) error {
	l, first := u.l, alignDown(from)
	l.swapping.Lock()
	defer l.swapping.Unlock()
	if err := u.checkLocked(); err != nil {
		return err
	}
	if n := int(to - first); len(u.buf) < n {
		u.buf = vfs.AlignedBuffer(n)
	}
	bytes := func(from, to int64) []byte { return u.buf[from-first : to-first] }
	if n, err := u.s.readFiles(bytes(from, to), from, shared.Complete); n < int(to-from) {
		return err
	}
	l.flushing.Lock() // A write-back may write the last block too, and Close must wait.
	defer l.flushing.Unlock()
	f, err := u.s.file()
	if err = errors.Join(err, l.writable()); err != nil {
		return err
	}
	lo := min(alignUp(from), to)
	hi := max(alignDown(to), lo)
	err = l.o.Buffers.limiter().Do(int(hi-lo), func(from, to int) error {
		return f.WriteDirect(bytes(lo+int64(from), lo+int64(to)), lo+int64(from))
	})
	for _, edge := range []blockRange{{from, lo}, {hi, to}} {
		if err == nil && edge.from < edge.to {
			_, err = f.WriteAt(bytes(edge.from, edge.to), edge.from)
		}
	}
	if err != nil {
		return l.handleError(fmt.Errorf("write segment %s: %w", u.s.path, err))
	}
	return nil
}

// drop makes the copies durable, and then removes the extents from the map.
func (u *unsharer) drop(extents []shared.Extent) error {
	l := u.l
	l.swapping.Lock()
	defer l.swapping.Unlock()
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if err := u.checkLocked(); err != nil {
		return err
	}
	if err := l.syncSegment(u.s); err != nil {
		return l.handleError(err)
	}
	dir, err := openSwapDir(l.o.FS, l.dir)
	if err != nil {
		return err
	}
	defer dir.close()
	without, err := u.s.extents.Load().PrepareDrop(extents)
	if err != nil {
		return wrapMapError(err)
	}
	if err := without.Install(func() error { return wrapSyncError(dir.sync()) }); err != nil {
		without.Abandon()
		return l.handleError(err)
	}
	l.saveMapsLocked()
	return nil
}
