package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

const (
	partitionLog = progress.PartitionLog
	staging      = progress.Staging

	partitionCount = 2
)

// node is one simulated machine. It runs a real member, logs and group commit on a disk that can
// lose power. Its replicas are small models of partitions.
type node struct {
	*Group // nil while the node is down
	w      *world
	id     MemberID
	first  []MemberID

	fs        *vfs.Crash
	disk      *vfs.Faulty
	crashed   *vfs.Crash // the disk after a power failure that world.must has yet to handle
	committer *log.Committer
	parts     []*replica
	throttle  *throttle.Throttle // nil unless world.rates is set

	isGone     bool // permanently down
	isFull     bool
	wasFlipped bool
	offline    [partitionCount]bool
	clockMs    clock.UnixMs      // clock skew
	epoch      batch.LeaderEpoch // the epoch in which the partitions lead, or 0
	checked    Index             // the last index verified by checkMarks
}

// open starts the node from its disk.
func (n *node) open() error {
	n.disk, n.crashed, n.epoch, n.parts, n.checked = vfs.NewFaulty(n.fs), nil, 0, nil, 0
	if err := errors.Join(n.fs.MkdirAll("/d", 0o755), n.fs.SyncDir("/")); err != nil {
		return err
	}
	j, err := journal.Open(journal.Options{
		FS: n.disk, Dir: "/d/journal", FileBytes: 64 << 10, FilesMax: 4, Manual: true, Salt: n.w.rng.Uint64,
	})
	if err != nil {
		return err
	}
	for _, name := range j.Logs() {
		if _, err := n.fs.Stat("/d/" + name); err != nil {
			continue // The test has deleted this log.
		}
		if err := log.Replay("/d/"+name, log.Options{FS: n.disk, Journal: j, Name: name}); err != nil {
			return err
		}
	}
	if _, err := n.fs.Stat("/d/group"); err == nil && j.MayHaveLostLastWrite("group") {
		if err := RecordTornWrite(n.disk, "/d/group"); err != nil {
			return err
		}
	}
	buffers, err := log.NewBuffers(log.BuffersOptions{DirtyBytesMax: 256 << 10, RecentBytesMax: 64 << 10})
	if err := errors.Join(err, j.Recovered()); err != nil {
		return err
	}
	n.committer = log.NewCommitter(log.CommitterOptions{Journal: j, Buffers: buffers, Manual: true, DirectBytes: 1500})
	o := log.Options{
		FS: n.disk, Journal: j, Buffers: buffers, SegmentBytes: 8 << 10, Name: "group", EpochsWithBatches: true,
	}
	for id := range PartitionID(partitionCount) {
		r := &replica{n: n, id: id}
		if err := r.open(o); err != nil {
			return err
		}
		n.parts = append(n.parts, r)
	}
	if n.w.rates != nil {
		n.throttle = new(throttle.Throttle)
	}
	n.Group, err = Open(Options{
		ID: n.id, InitialVoters: n.first, Dir: "/d/group", Log: o, Committer: n.committer, Host: n, Transport: n.w,
		Now: func() clock.UnixMs { return n.w.nowMs + n.clockMs }, Logger: n.w.logger, Replaces: n.w.replaces,
		MarkBytes: n.w.markBytes, MessageBytes: 4 << 10, BacklogBytes: 32 << 10,
		PreferLeaders: n.w.prefers, IsGone: n.w.isReplaced, Throttle: n.throttle, CombinesMarks: n.w.combines,
	})
	if err == nil && n.w.desired != nil {
		err = n.SetMembership(Membership{Voters: n.w.desired})
	}
	n.setFull(n.isFull)
	return err
}

// Tick ticks the throttle and the member, as a broker does.
func (n *node) Tick() {
	if n.throttle != nil {
		n.throttle.Tick(n.w.rates.send, n.w.rates.receive)
	}
	n.Group.Tick()
}

// setFull sets whether the partitions' logs fail to allocate disk space.
func (n *node) setFull(full bool) {
	n.isFull = full
	n.disk.Clear()
	if full {
		n.disk.Add(vfs.Fault{Op: vfs.OpAllocate, Glob: "/d/p*/*.log", Err: vfs.ErrNoSpace})
	}
}

func (n *node) isUp() bool { return n.Group != nil && !n.isGone }

// advance runs the member until it is idle, with at most the given number of group commits (-1 for
// no limit).
func (n *node) advance(commits int) error {
	for ; ; commits-- {
		wantsCommit, err := n.Advance()
		if err != nil || n.crashed != nil {
			return err
		}
		n.w.checkMarks(n)
		if !wantsCommit || commits == 0 {
			return nil
		}
		if _, err := n.committer.CommitOnce(); log.IsTransient(err) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// Partitions implements Host.
func (n *node) Partitions() []PartitionID { return []PartitionID{0, 1} }

// Replica implements Host.
func (n *node) Replica(id PartitionID) Replica {
	if id >= partitionCount {
		return nil
	}
	return n.parts[id]
}

// IsDeleted implements Host.
func (n *node) IsDeleted(PartitionID) bool { return false }

// IsOffline implements Host.
func (n *node) IsOffline(id PartitionID) bool { return id < partitionCount && n.offline[id] }

// Lead implements Host.
func (n *node) Lead(epoch batch.LeaderEpoch) error {
	n.epoch = epoch
	n.w.checkLeader(n)
	return nil
}

// Resign implements Host.
func (n *node) Resign() { n.epoch = 0 }

// Follow implements Host.
func (n *node) Follow() error {
	if !n.w.noFaults && n.w.rng.IntN(3) == 0 {
		return ErrBusy
	}
	return nil
}

// replica models a partition whose staging log adds and cancels keys. Cleaning removes a key
// together with its cancellation, so a log that combines an uncleaned prefix with a cleaned suffix
// has extra keys.
type replica struct {
	n       *node
	id      PartitionID
	logs    [2]*log.Log
	members [2]*log.CommitParticipant

	committed    Ends
	snapshotEnds Ends
	isBlank      bool
	// onAppend and onPosition are optional hooks that run inside Append and Position.
	onAppend, onPosition func()
}

// item is the value of a record.
type item struct {
	key    uint64 // in the staging log, adds the key if equal to offset and cancels it otherwise
	offset uint64
	other  Offset // end offset of the other log at the time of the append
}

func (r *replica) path(name string) string { return fmt.Sprintf("/d/p%d%s", r.id, name) }

func (r *replica) open(o log.Options) (err error) {
	for kind, name := range [2]string{partitionLog: "v", staging: "s"} {
		o.Name = r.path(name)[len("/d/"):]
		r.logs[kind], err = log.Open(r.path(name), o)
		if err != nil {
			return err
		}
		r.members[kind] = r.n.committer.Join(r.logs[kind], func(Offset) {})
	}
	s, err := r.Snapshot()
	r.snapshotEnds, r.committed = s.Ends, s.Ends
	r.isBlank = !s.Ends.Covers(Ends{droppedBelow(r.logs[0]), droppedBelow(r.logs[1])})
	return err
}

func (r *replica) Log(kind progress.LogKind) *log.Log { return r.logs[kind] }
func (r *replica) SnapshotEnds() Ends                 { return r.snapshotEnds }
func (r *replica) IsBlank() bool                      { return r.isBlank }

func (r *replica) Position() Position {
	if r.onPosition != nil {
		r.onPosition()
	}
	return Position{Ends: endsOf(r), Bounds: fmt.Sprint(r.logs[partitionLog].End() / 16)}
}

func (r *replica) Append(kind progress.LogKind, batches []byte, gapsBelow Offset) error {
	if r.onAppend != nil {
		r.onAppend()
	}
	_, err := r.logs[kind].AppendAsFollower(batches, gapsBelow)
	return err
}

func (r *replica) Truncate(to Ends) error {
	if !to.Covers(r.committed) && !r.n.w.isUnchecked {
		r.n.w.fail("member %d truncates partition %d to %d, but %d is committed", r.n.id, r.id, to, r.committed)
	}
	return errors.Join(r.logs[0].Truncate(to[0]), r.logs[1].Truncate(to[1]))
}

func (r *replica) AddToCommit() {
	r.members[0].AddToCommit()
	r.members[1].AddToCommit()
}

func (r *replica) Commit(at Position) error {
	if r.isBlank || r.committed.Covers(at.Ends) || r.n.w.isUnchecked {
		return nil
	}
	if want := fmt.Sprint(at.Ends[partitionLog] / 16); at.Bounds != want {
		r.n.w.fail("member %d got the wrong bounds %q at %d", r.n.id, at.Bounds, at.Ends)
	}
	if err := r.n.w.checkCommit(r, at.Ends); err != nil {
		return err
	}
	r.committed = at.Ends
	return nil
}

func (r *replica) Snapshot() (s ProducerSnapshot, err error) {
	s.Data, err = r.n.disk.ReadFile(r.path("snapshot"))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		_, err = fmt.Sscan(string(s.Data), &s.Ends[0], &s.Ends[1])
	}
	return s, err
}

func (r *replica) Reset(kind progress.LogKind, start Offset) error {
	r.isBlank, r.snapshotEnds, r.committed = true, Ends{}, Ends{}
	r.n.w.totals["logs emptied"]++
	if err := errors.Join(r.n.disk.RemoveAll(r.path("snapshot")), r.n.disk.SyncDir("/d")); err != nil {
		return err
	}
	return r.logs[kind].Reset(start)
}

func (r *replica) Restore(snapshot []byte) error {
	if len(snapshot) > 0 {
		if err := r.n.disk.WriteFileAtomic(r.path("snapshot"), snapshot); err != nil {
			return err
		}
	}
	s, err := r.Snapshot()
	r.isBlank, r.snapshotEnds, r.committed = err != nil, s.Ends, s.Ends
	return err
}

// produce appends a record on the leader. A staging record adds a key or cancels an earlier one.
func (r *replica) produce(kind progress.LogKind, bytes int) error {
	l := r.logs[kind]
	key := uint64(l.End())
	if kind == staging && key > 0 && r.n.w.rng.IntN(2) == 0 {
		key -= 1 + r.n.w.rng.Uint64N(min(key, 30))
	}
	value := binary.AppendUvarint(binary.AppendUvarint(nil, key), uint64(r.logs[1-kind].End()))
	value = append(binary.AppendUvarint(value, r.n.w.rng.Uint64()), make([]byte, bytes)...)
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	err := builder.Append(batch.RecordFields{Value: value})
	b, buildErr := builder.Build(nil)
	if err = errors.Join(err, buildErr); err == nil {
		_, _, err = l.Append(b, r.n.epoch)
	}
	if log.IsTransient(err) {
		r.n.Report(err)
		return nil
	}
	r.n.NotifyAppended(r.id, len(b))
	return err
}

func itemOf(b batch.Batch) item {
	record, _, _ := batch.ParseRecord(b.Records())
	key, n := binary.Uvarint(record.Value)
	other, _ := binary.Uvarint(record.Value[n:])
	return item{key: key, offset: uint64(b.BaseOffset()), other: Offset(other)}
}

// applyTo adds or cancels the item's key.
func (i item) applyTo(keys map[uint64]bool) {
	delete(keys, i.key)
	if i.key == i.offset {
		keys[i.key] = true
	}
}

// keys returns the live keys according to the committed part of the local staging log.
func (r *replica) keys() (map[uint64]bool, error) {
	keys, l := map[uint64]bool{}, r.logs[staging]
	return keys, l.Batches(l.Start(), r.committed[staging], func(b batch.Batch) error {
		if b.Count() > 0 {
			itemOf(b).applyTo(keys)
		}
		return nil
	})
}

// drop writes a producer snapshot, then applies retention and cleans the staging log.
func (r *replica) drop() error {
	if r.isBlank || r.n.Status().Condition >= Copying {
		return nil
	}
	if err := r.n.disk.WriteFileAtomic(r.path("snapshot"), fmt.Append(nil, r.committed[0], r.committed[1])); err != nil {
		return err
	}
	r.snapshotEnds = r.committed
	keys, err := r.keys()
	start := max(0, r.committed[partitionLog]-Offset(r.n.w.rng.IntN(20)))
	if err = errors.Join(err, r.logs[partitionLog].AdvanceStart(start), r.logs[staging].Checkpoint()); err != nil {
		return err
	}
	keys = maps.Clone(keys)
	_, err = r.logs[staging].Rewrite(log.RewriteRequest{
		Choose: func(s log.SealedSegment) bool { return s.End <= r.committed[staging] },
		Filter: func(dst []byte, b batch.Batch, floor compaction.MinKeep) ([]byte, error) {
			switch {
			case b.Count() > 0 && keys[uint64(b.BaseOffset())]:
				return append(dst, b...), nil
			case floor == compaction.Nothing:
				return dst, nil
			}
			return batch.AppendEmpty(dst, b), nil
		},
	})
	return err
}
