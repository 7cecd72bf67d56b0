package raftgroup

import (
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file is the receiving side of a snapshot transfer, which a member needs when the leader has
// compacted the marks that it lacks. The member requests a Raft snapshot and then, in one pass over
// the partitions, fetches the batches between its own end offsets and the snapshot's. If the leader
// has meanwhile deleted or compacted a partition beyond the snapshot, another pass follows with a
// newer snapshot.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// A staging log holds a partition's scheduled records until they are due. A replica is blank if it
// cannot rebuild its producer state, as after Replica.Reset.

// fetchBackoff gives the timeouts of the requests in a snapshot transfer.
var fetchBackoff = task.NewBackoff[tick](electionTicks, 4*electionTicks)

// fetch is the receiver's state of a snapshot transfer from one leader in one term.
type fetch struct {
	source MemberID
	term   Term
	// serial identifies the single outstanding request, which was last sent at sentAt. outstanding
	// holds that request until its response arrives. A retry keeps the serial, because the first
	// response may only be slow.
	serial      uint64
	sentAt      tick
	outstanding Body
	timeout     tick

	snapshot  *RaftSnapshot // nil until the leader has sent it
	todo      []PartitionID // left in this pass; the first is being fetched
	needsPass bool          // another pass must follow
	// resetLogs holds the logs that this transfer has emptied, each with the source log's rewrite
	// count at that time.
	resetLogs map[logName]int64

	pace  fetchPace
	pause *fetchPause // nil unless the transfer waits for disk space
	// syncing is the end of an earlier chunk that a group commit is syncing. unsyncedBytes is the size
	// of the chunks after it.
	syncing       []syncTarget
	unsyncedBytes int
}

type logName struct {
	partition PartitionID
	kind      progress.LogKind
}

// beginFetch starts a snapshot transfer, unless one from this leader and term is in progress.
func (g *Group) beginFetch(source MemberID, t Term) {
	if f := g.fetch; f != nil && f.source == source && f.term == t {
		return
	}
	// Choose a serial that late responses to a previous run or transfer cannot match.
	serial := uint64(g.raftLog.End())<<32 + uint64(g.now)<<20
	g.fetch = &fetch{
		source: source, term: t, serial: serial, timeout: electionTicks, resetLogs: map[logName]int64{},
	}
	g.requestSnapshot()
}

func (g *Group) requestSnapshot() {
	f := g.fetch
	f.serial, f.snapshot, f.pause = f.serial+1, nil, nil
	g.sendRequest(&SnapshotRequest{Serial: f.serial, Term: f.term, Committed: g.copying})
}

func (g *Group) sendRequest(request Body) {
	g.fetch.outstanding, g.fetch.sentAt = request, g.now
	g.send(g.fetch.source, request)
}

// tickFetch resumes a transfer after a restart or leader change, and retries a timed-out request.
func (g *Group) tickFetch() error {
	if g.health.fault != Healthy || g.copying == 0 && g.fetch == nil {
		return nil
	}
	if s := g.raft.BasicStatus(); s.Lead == uint64(g.o.ID) {
		g.fetch = nil
	} else if s.Lead != 0 {
		g.beginFetch(MemberID(s.Lead), Term(s.GetTerm()))
	}
	switch f := g.fetch; {
	case f == nil:
	case f.pause != nil:
		return g.tickPause()
	case f.snapshot != nil && len(f.todo) > 0 && g.o.Host.IsDeleted(f.todo[0]):
		return g.handleError(g.requestChunk())
	case f.pace.isHeld:
		return g.handleError(g.requestChunk())
	case g.now-f.sentAt < f.timeout:
	case f.outstanding != nil:
		f.timeout = fetchBackoff.Next(f.timeout)
		g.sendRequest(f.outstanding)
	case f.snapshot == nil || len(f.todo) == 0:
		g.requestSnapshot()
	default:
		return g.handleError(g.requestChunk())
	}
	return nil
}

// acceptResponse reports whether a response matches the outstanding request. If so, it clears the
// request, and shortens the timeout if the response was fast.
func (g *Group) acceptResponse(from MemberID, serial uint64) bool {
	f := g.fetch
	if f == nil || f.source != from || f.serial != serial ||
		f.term != Term(g.raft.BasicStatus().GetTerm()) {
		return false
	}
	f.outstanding = nil
	if g.now-f.sentAt <= 1 {
		f.timeout = max(f.timeout/2, electionTicks)
	}
	return true
}

// handleSnapshotResponse starts a pass. Before the first pass it truncates the marks that the
// leader lacks, and their batches. The other marks are kept even if the transfer discards their
// batches, because the leader has counted their acknowledgements. That is safe because a member
// never leads during a transfer.
func (g *Group) handleSnapshotResponse(from MemberID, resp *SnapshotResponse) error {
	s := resp.Snapshot
	if !g.acceptResponse(from, resp.Serial) || g.fetch.snapshot != nil || s.index < g.copying {
		return nil
	}
	if g.detectDivergence(from, EntryID{s.termAt(g.marks.commit), g.marks.commit}) {
		return nil
	}
	if g.health.fault == Corrupt {
		return g.installAsTiebreaker(s)
	}
	if g.copying == 0 && (!g.lacks(s.index, s.term()) || !s.has(g.o.ID)) {
		g.fetch = nil
		return nil
	}
	if !g.isIdle() {
		return errLater
	}
	if keep := g.lastShared(s); g.copying == 0 && keep < g.marks.last() {
		return g.truncateMarks(keep)
	}
	if !g.replicas.areTruncated() {
		return ErrBusy
	}
	for _, id := range g.o.Host.Partitions() {
		if _, ok := s.positions[id]; !ok && endsOf(g.o.Host.Replica(id)) != (Ends{}) {
			return errDeletedOnLeader
		}
	}
	r := g.newRecord()
	r.copying = s.index
	if err := g.writeAhead(r); err != nil {
		return raftLogError(err)
	}
	if g.copying == 0 {
		g.o.Logger.Info("starting a snapshot transfer from the leader", zap.Uint64("from", uint64(from)),
			zap.Uint64("has_mark", uint64(g.marks.last())), zap.Uint64("up_to_mark", uint64(s.index)))
	}
	f := g.fetch
	g.copying, f.snapshot, f.todo, f.needsPass = s.index, s, sortedKeys(s.positions), false
	f.pace.beginPass(g.now)
	g.write.onDurable = func() error { return g.handleError(g.requestChunk()) }
	return g.restartRaft() // Abandon any campaign, because votes may be in flight.
}

// lastShared returns the last index at which the local log matches the snapshot's history.
func (g *Group) lastShared(s *RaftSnapshot) Index {
	l := &g.marks
	i := l.last()
	for i > l.commit && !l.has(i, s.termAt(i)) {
		i--
	}
	return i
}

// requestChunk requests a chunk of the first partition that is not complete.
func (g *Group) requestChunk() error {
	f := g.fetch
	if f == nil {
		return nil
	}
	f.serial, f.sentAt, f.outstanding, f.pace.isHeld = f.serial+1, g.now, nil, false
	for ; len(f.todo) > 0; f.todo = f.todo[1:] {
		id := f.todo[0]
		if g.o.Host.IsDeleted(id) {
			continue
		}
		r, err := g.replica(id)
		if err != nil {
			return err
		}
		from, to := endsOf(r), f.snapshot.positions[id].Ends
		if from != to || r.IsBlank() {
			if from != to && !g.mayCopy() {
				return g.pauseFetch()
			}
			g.health.isCopyPaused = false
			allowance := g.receiveLimiter().Ask(&g.pacing.place, g.pacing.priority, 0)
			g.sendRequest(&ChunkRequest{
				Serial: f.serial, Term: f.term, Partition: id, From: from, To: to,
				IsPaced: true, Allowance: min(allowance, max(1, g.catchUpRoom())),
			})
			return nil
		}
	}
	f.needsPass = f.needsPass || g.hasBacklog()
	if f.needsPass {
		g.requestSnapshot()
	}
	return nil
}

// flush makes both logs of a replica durable.
func flush(r Replica) error {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil && l.FlushedEnd() < l.End() {
			if _, err := l.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// handleChunk handles a chunk of the first partition in fetch.todo.
func (g *Group) handleChunk(from MemberID, chunk *Chunk) error {
	f := g.fetch
	if !g.acceptResponse(from, chunk.Serial) || f.snapshot == nil || len(f.todo) == 0 {
		return nil
	}
	if f.pause != nil {
		return g.handleProbe(chunk)
	}
	g.chargeChunk(chunk)
	if f.pace.isHeld {
		return nil // tickFetch asks again.
	}
	id := f.todo[0]
	r, err := g.replica(id)
	if err != nil {
		return err
	}
	to := f.snapshot.positions[id].Ends
	if !to.Covers(chunk.dropped()) {
		return g.deferPartition()
	}
	if emptied, err := f.resetStaleLogs(id, r, chunk); err != nil {
		return err
	} else if emptied {
		return g.requestChunk()
	}
	switch {
	case len(chunk.Batches) > 0:
		if err := r.Append(chunk.Kind, chunk.Batches, chunk.Logs[chunk.Kind].GapsBelow); err != nil {
			return err
		}
		g.countStored(int64(len(chunk.Batches)), true)
		g.syncChunk(id, r, chunk)
	case endsOf(r) != to || !to.Covers(chunk.Snapshot.Ends):
		return g.deferPartition()
	default:
		if err := flush(r); err != nil {
			return err
		}
		if err := r.Restore(chunk.Snapshot.Data); err != nil {
			return err
		}
	}
	return g.requestChunk()
}

// syncChunk requests a group commit for a chunk that has been appended. The member handles further
// chunks while that commit runs, up to about one message of unsynced bytes behind one that is being
// synced. Only the end of a staging log is awaited at once, so that no crash leaves a delivery
// without its staged record.
func (g *Group) syncChunk(id PartitionID, r Replica, chunk *Chunk) {
	f, l := g.fetch, r.Log(chunk.Kind)
	r.AddToCommit()
	g.raftLog.participant.Dirty()
	end := []syncTarget{{l, l.End(), id}}
	f.unsyncedBytes += len(chunk.Batches)
	switch {
	case chunk.Kind == progress.Staging && l.End() >= f.snapshot.positions[id].Ends[chunk.Kind]:
		g.write = &readyWrite{isWritten: true, targets: end}
		f.syncing, f.unsyncedBytes = nil, 0
	case f.unsyncedBytes >= g.o.MessageBytes/2:
		g.write = &readyWrite{isWritten: true, targets: f.syncing}
		f.syncing, f.unsyncedBytes = end, 0
	}
}

// deferPartition leaves the current partition to the next pass, because the source has deleted or
// compacted its data based on marks that are newer than the Raft snapshot of this pass.
func (g *Group) deferPartition() error {
	g.fetch.needsPass, g.fetch.todo = true, g.fetch.todo[1:]
	return g.requestChunk()
}

// resetStaleLogs empties the local logs to which the source's batches cannot simply be appended.
//
// Compaction and staging-log cleaning remove a record together with the later record that ends it:
// a tombstone, cancellation, settlement (the note of a delivery) or transaction marker. Suppose
// that the local log ends at offset 10 and has a record at 5, and the source has removed both that
// record and its tombstone at 20. The local log would keep the record forever. Such a log is
// fetched from its start, and again if the source rewrites it during the transfer.
func (f *fetch) resetStaleLogs(id PartitionID, r Replica, chunk *Chunk) (emptied bool, err error) {
	ends := endsOf(r)
	for _, kind := range kinds {
		name, source := logName{id, kind}, chunk.Logs[kind]
		rewrites, wasReset := f.resetLogs[name]
		missesCompacted := ends[kind] < source.GapsBelow && (!wasReset || rewrites != source.Rewrites)
		// A crash during Reset can leave an arbitrary start offset. The source's producer snapshot covers
		// only data that the source has dropped, so the local log must not lack more than that.
		// Compaction gaps at the source do not make up for a missing prefix here.
		l := r.Log(kind)
		lacksPrefix := r.IsBlank() && !wasReset && l != nil &&
			(droppedBelow(l) > source.droppedBelow() || l.Start() > source.Start ||
				l.Size() == 0 && l.Start() > source.First)
		if !missesCompacted && !lacksPrefix && ends[kind] >= source.First {
			continue
		}
		f.syncing = nil // It may be an offset of this log, which would never be reached.
		if err := r.Reset(kind, source.First); err != nil {
			return emptied, err
		}
		f.resetLogs[name], emptied = source.Rewrites, true
	}
	return emptied, nil
}

// finishFetch installs the snapshot once all of its batches are durable.
func (g *Group) finishFetch() error {
	f := g.fetch
	if f == nil || f.snapshot == nil || len(f.todo) > 0 || f.needsPass || !g.isIdle() {
		return nil
	}
	w := &readyWrite{isWritten: true}
	for _, id := range sortedKeys(f.snapshot.positions) {
		r := g.o.Host.Replica(id)
		for _, kind := range kinds {
			if r == nil || r.Log(kind) == nil {
				continue
			}
			if target := (syncTarget{r.Log(kind), r.Log(kind).End(), id}); g.awaitsSync(target) {
				r.AddToCommit()
				w.targets = append(w.targets, target)
			}
		}
	}
	if len(w.targets) == 0 {
		return g.installSnapshot()
	}
	g.raftLog.participant.Dirty()
	g.write = w
	return nil
}

// installSnapshot replaces all marks with the fetched Raft snapshot. Raft must have no pending
// Ready.
func (g *Group) installSnapshot() error {
	f, r := g.fetch, g.newRecord()
	r.base, r.keep, r.commit, r.durable = f.snapshot, 0, f.snapshot.index, f.snapshot.index
	if !g.tiebreak.lacksBatches {
		r.copying = 0
	}
	start := g.raftLog.End()
	if err := g.writeAhead(r); err != nil {
		return g.handleLogError(err)
	}
	g.marks.resetTo(f.snapshot)
	g.durable, g.copying, g.fetch = f.snapshot.index, 0, nil
	g.health.isDeclining, g.health.isCopyPaused, g.health.catchUpBytes = false, false, 0
	g.receiveLimiter().End(&g.pacing.place)
	g.replicas.queueAllCommits(f.snapshot)
	if !g.tiebreak.lacksBatches {
		g.o.Logger.Info("snapshot transfer completed", zap.Uint64("up_to_mark", uint64(f.snapshot.index)))
	}
	g.write.onDurable = func() error {
		// Raft responds to an append below its commit index with that index. Simulating such an append
		// tells the leader that the snapshot is installed.
		g.step(&pb.Message{
			Type: pb.MsgApp.Enum(), From: new(uint64(f.source)), To: new(uint64(g.o.ID)),
			Term: new(uint64(f.term)),
		})
		return g.trimRaftLog(start)
	}
	return g.restartRaft()
}
