package log

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
)

// This file follows one log's appends on their way to a shared file. A chunk is a memory buffer for
// appended bytes. A part is the new data of one log in one commit.

// partsAveraged is the weight of the earlier parts in their mean size.
const partsAveraged = 4

// runState is how far a run has come.
type runState uint8

const (
	runWaiting runState = iota // appends may still extend it
	runWriting
	runStored  // durable in a shared file, and in the segment's map
	runFailed  // the commit must write it directly to the segment
	runDropped // it no longer belongs to the log's runs
)

// run is consecutive appends to one segment that got no space there. It becomes one extent and one
// journal entry. Log.mu guards it.
type run struct {
	seg      *segment
	from, to position
	state    runState
	extent   shared.Extent // set when it is stored
}

func (r *run) bytes() int64    { return r.to.pos - r.from.pos }
func (r *run) isAwaited() bool { return r.state <= runWriting }

// logSharing is a log's state for shared files. Log.mu guards it.
type logSharing struct {
	isAllowed bool
	partBytes int64 // the mean size of the recent parts
	// runs are ascending, and none is committed. Each has dirty memory, whose limit bounds them.
	runs     []*run
	isQueued bool               // the log is in Sharing.queue
	waiter   *CommitParticipant // wants a commit when the next write ends; may be nil
}

// mayShareLocked reports whether the log's appends are suited to shared files.
func (l *Log) mayShareLocked() bool {
	return l.mu.sharing.isAllowed && l.mu.sharing.partBytes >= l.o.Sharing.o.Tuning.PartBytesMin
}

func (l *Log) sharesAppendsLocked() bool { return l.mayShareLocked() && l.o.Sharing.isOn.Load() }

// notePartLocked updates the mean size of the parts. A large part counts as a moderate one, so that
// the mean follows a change to small parts soon.
func (l *Log) notePartLocked(bytes int64) {
	h := &l.mu.sharing
	if !h.isAllowed {
		return
	}
	if bytes = min(bytes, partsAveraged*l.o.Sharing.o.Tuning.PartBytesMin); h.partBytes == 0 {
		h.partBytes = bytes
	}
	h.partBytes += (bytes - h.partBytes) / partsAveraged
}

// awaitSharingLocked records an append of n bytes that ends at offset end, before the log's end
// includes it.
func (l *Log) awaitSharingLocked(s *segment, n int64, end Offset) {
	h, from := &l.mu.sharing, l.endPositionLocked().position
	to := position{offset: end, segment: s.base, pos: from.pos + n}
	if k := len(h.runs) - 1; k >= 0 && h.runs[k].state == runWaiting && h.runs[k].to == from {
		h.runs[k].to = to
	} else {
		h.runs = append(h.runs, &run{seg: s, from: from, to: to})
	}
	s.tail.sharedTo = to.pos
	l.awaitedBytes.Add(n)
	sharing := l.o.Sharing
	sharing.mu.Lock()
	defer sharing.mu.Unlock()
	sharing.queued.Add(n)
	if !h.isQueued {
		h.isQueued, sharing.mu.queue = true, append(sharing.mu.queue, l)
	}
}

// setStateLocked changes the state of a run.
func (l *Log) setStateLocked(r *run, state runState) {
	if r.isAwaited() && state > runWriting {
		l.awaitedBytes.Add(-r.bytes())
	}
	r.state = state
}

// dropRunsBelowLocked forgets the runs that are durable below a position, and shortens a waiting
// run that begins below it. The memory of those bytes may be gone.
func (l *Log) dropRunsBelowLocked(at position) {
	h := &l.mu.sharing
	n := 0
	for ; n < len(h.runs) && h.runs[n].to.offset <= at.offset; n++ {
		l.setStateLocked(h.runs[n], runDropped)
	}
	h.runs = slices.Delete(h.runs, 0, n)
	if len(h.runs) == 0 {
		return
	}
	if r := h.runs[0]; r.state == runWaiting && r.from.offset < at.offset {
		l.awaitedBytes.Add(r.from.pos - at.pos)
		r.from = at
	}
}

// dropRunsLocked forgets all runs, because their bytes are durable or gone. A write in flight then
// adds no extent for them.
func (l *Log) dropRunsLocked() {
	for _, r := range l.mu.sharing.runs {
		l.setStateLocked(r, runDropped)
	}
	l.mu.sharing.runs = nil
}

// deferCommit reports whether a commit of the log would have nothing to do before a shared write
// ends. That write then queues p.
func (l *Log) deferCommit(p *CommitParticipant) bool {
	if l.awaitedBytes.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	flushed := l.FlushedEnd()
	for _, r := range l.mu.sharing.runs {
		if r.to.offset > flushed {
			if !r.isAwaited() || r.from.offset > flushed {
				return false
			}
			l.mu.sharing.waiter = p
			return true
		}
	}
	return false
}

// limitByRunsLocked ends the part where its way to the disk changes. It becomes up to limit stored
// runs, one failed run, or the ordinary bytes before the next run, of which there may be none.
func (p *commitPart) limitByRunsLocked(limit int) {
	l, end := p.log, p.to
	p.mayShare = l.mayShareLocked()
	l.dropRunsBelowLocked(p.from)
	runs := l.mu.sharing.runs
	switch {
	case len(runs) == 0:
		return
	case runs[0].from.offset > p.from.offset:
		p.to = runs[0].from
	case runs[0].state == runFailed:
		p.to, p.direct = runs[0].to, true // An inline entry would need preallocated space.
	default:
		p.to = p.from
		for _, r := range runs[:min(len(runs), max(limit, 1))] {
			if r.state != runStored || r.from.offset > p.to.offset {
				break
			}
			p.entries = append(p.entries, p.sharedEntry(r))
			p.to, p.bytes, p.isShared = r.to, p.bytes+r.bytes(), true
		}
	}
	i := slices.IndexFunc(runs, func(r *run) bool { return r.to.offset > p.to.offset })
	if i >= 0 && runs[i].isAwaited() && runs[i].from.offset <= p.to.offset {
		l.mu.sharing.waiter = p.participant
	} else if p.to.offset < end.offset {
		p.partial, p.hasRest = true, true
	}
}

func (p *commitPart) sharedEntry(r *run) journal.Entry {
	e := p.entry(r.seg.base, r.from.offset, r.to.offset)
	e.Kind, e.Position, e.Length = journal.Shared, r.extent.Pos, uint32(r.extent.Length)
	e.Place = journal.Place{
		File: uint64(r.extent.File), At: uint32(r.extent.At), Padding: uint32(r.extent.Padding),
	}
	return e
}

// freeShared hands the active segment's chunks to the cache if all their bytes are committed in
// shared files. It skips a log that is being written back, which frees them too. The last chunk
// stays for the next append.
func (l *Log) freeShared() {
	if !l.flushing.TryLock() {
		return
	}
	defer l.flushing.Unlock()
	l.mu.Lock()
	s, to := l.set.Load().active(), l.mu.inJournalTo
	var chunks []*chunk
	if l.writableLocked() == nil && to.truncations == l.truncations.Load() && to.segment == s.base {
		chunks = s.dirtyChunks(to.pos)
	}
	if len(chunks) > 0 {
		end := min(to.pos, sharedEnd(chunks[0].from, s.extents.Load().Pending()), s.size.Load()-1)
		for len(chunks) > 0 && chunks[len(chunks)-1].fill > end {
			chunks = chunks[:len(chunks)-1]
		}
	}
	written := writtenRange{log: l, first: l.mu.syncedTo.offset, end: to.offset}
	l.mu.Unlock()
	l.markClean(s, chunks, written)
	if l.o.Buffers.excess(writeBackHigh, writeBackLow) > 0 {
		l.o.Buffers.requestWriteBack() // Chunks with ordinary bytes may hold back the others.
	}
}
