package group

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
)

const (
	visible = progress.Visible
	staging = progress.Staging

	partitionCount = 2
)

// node is one machine of the simulation: a disk that can lose power, the real logs and group commit,
// and a member over replicas that are small models of partitions.
type node struct {
	*Group // nil while it is down
	w      *world
	id     MemberID
	first  []MemberID

	fs        *vfs.Crash
	disk      *vfs.Faulty
	left      *vfs.Crash // what a power cut has left, from the moment of the cut
	committer *log.Committer
	parts     []*replica

	isGone     bool // for good
	isFull     bool
	wasFlipped bool
	offline    [partitionCount]bool
	clockMs    clock.UnixMs      // by how much its clock is off
	epoch      batch.LeaderEpoch // in which its partitions lead, or 0
	checked    Index             // up to where its marks were compared
}

// open starts the process.
func (n *node) open() error {
	n.disk, n.left, n.epoch, n.parts, n.checked = vfs.NewFaulty(n.fs), nil, 0, nil, 0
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
			continue // A test has taken it away.
		}
		if err := log.Replay("/d/"+name, log.Options{FS: n.disk, Journal: j, Name: name}); err != nil {
			return err
		}
	}
	if _, err := n.fs.Stat("/d/group"); err == nil && j.MayHaveLostLastWrite("group") {
		if err := MarkTornWrite(n.disk, "/d/group"); err != nil {
			return err
		}
	}
	buffers, err := log.NewBuffers(log.BuffersOptions{UndrainedBytesMax: 256 << 10, RecentBytesMax: 64 << 10})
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
	n.Group, err = Open(Options{
		ID: n.id, First: n.first, Dir: "/d/group", Log: o, Committer: n.committer, Host: n, Transport: n.w,
		Now: func() clock.UnixMs { return n.w.nowMs + n.clockMs }, Logger: n.w.logger, Succeeds: n.w.succeeds,
		MarkBytes: n.w.markBytes, MessageBytes: 4 << 10, ReserveBytes: 16 << 10, BacklogBytes: 32 << 10,
		Prefers: n.w.prefers, PeerKind: n.w.peerKind,
	})
	if err == nil && n.w.wanted != nil {
		err = n.Want(n.w.wanted)
	}
	n.fill(n.isFull)
	return err
}

// fill lets the partitions' logs find no more room, or some again.
func (n *node) fill(full bool) {
	n.isFull = full
	if n.disk.Clear(); full {
		n.disk.Add(vfs.Fault{Op: vfs.OpAllocate, Glob: "/d/p*/*.log", Err: vfs.ErrNoSpace})
	}
}

func (n *node) isUp() bool { return n.Group != nil && !n.isGone }

// advance lets the member do what it can, with so many commits.
func (n *node) advance(commits int) error {
	for ; ; commits-- {
		wantsCommit, err := n.Advance()
		if err != nil || n.left != nil {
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
	if !n.w.isCalm && n.w.rng.IntN(3) == 0 {
		return ErrBusy
	}
	return nil
}

// replica is a partition whose staging log puts keys and cancels them. A cleaning drops a key with its
// cancel, so a log of which the front was not cleaned and the rest was has keys too many.
type replica struct {
	n       *node
	id      PartitionID
	logs    [2]*log.Log
	members [2]*log.Member

	committed Ends
	proven    Ends
	isBlank   bool
	// These are nil, or what happens meanwhile.
	onAppend, onPosition func()
}

// item is the value of a record.
type item struct {
	key    uint64 // of the staging log: put; or cancelled, if it is below the offset's own
	offset uint64
	other  Offset // where the other log ended
}

func (r *replica) path(name string) string { return fmt.Sprintf("/d/p%d%s", r.id, name) }

func (r *replica) open(o log.Options) (err error) {
	for kind, name := range [2]string{visible: "v", staging: "s"} {
		o.Name = r.path(name)[len("/d/"):]
		if r.logs[kind], err = log.Open(r.path(name), o); err != nil {
			return err
		}
		r.members[kind] = r.n.committer.Join(r.logs[kind], func(Offset) {})
	}
	s, err := r.Snapshot()
	r.proven, r.committed = s.Ends, s.Ends
	r.isBlank = !s.Ends.Covers(Ends{droppedBelow(r.logs[0]), droppedBelow(r.logs[1])})
	return err
}

func (r *replica) Log(kind progress.LogKind) *log.Log { return r.logs[kind] }
func (r *replica) Proven() Ends                       { return r.proven }
func (r *replica) IsBlank() bool                      { return r.isBlank }

func (r *replica) Position() Position {
	if r.onPosition != nil {
		r.onPosition()
	}
	return Position{Ends: endsOf(r), Bounds: fmt.Sprint(r.logs[visible].End() / 16)}
}

func (r *replica) Append(kind progress.LogKind, batches []byte, gapsBelow Offset) error {
	if r.onAppend != nil {
		r.onAppend()
	}
	_, err := r.logs[kind].AppendAsFollower(batches, gapsBelow)
	return err
}

func (r *replica) Cut(to Ends) error {
	if !to.Covers(r.committed) && !r.n.w.isUnchecked {
		r.n.w.fail("member %d cuts partition %d to %d, and %d is committed", r.n.id, r.id, to, r.committed)
	}
	return errors.Join(r.logs[0].Truncate(to[0]), r.logs[1].Truncate(to[1]))
}

func (r *replica) Enlist() {
	r.members[0].Enlist()
	r.members[1].Enlist()
}

func (r *replica) Commit(at Position) error {
	if r.isBlank || r.committed.Covers(at.Ends) || r.n.w.isUnchecked {
		return nil
	}
	if want := fmt.Sprint(at.Ends[visible] / 16); at.Bounds != want {
		r.n.w.fail("member %d hears of the bounds %q at %d", r.n.id, at.Bounds, at.Ends)
	}
	if err := r.n.w.checkCommit(r, at.Ends); err != nil {
		return err
	}
	r.committed = at.Ends
	return nil
}

func (r *replica) Snapshot() (s Snapshot, err error) {
	if s.Data, err = r.n.disk.ReadFile(r.path("snapshot")); errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		_, err = fmt.Sscan(string(s.Data), &s.Ends[0], &s.Ends[1])
	}
	return s, err
}

func (r *replica) Reset(kind progress.LogKind, start Offset) error {
	r.isBlank, r.proven, r.committed = true, Ends{}, Ends{}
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
	r.isBlank, r.proven, r.committed = err != nil, s.Ends, s.Ends
	return err
}

// produce appends a record of a leader: to the staging log a key, or the cancel of an earlier one.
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
	r.n.Grown(r.id, len(b))
	return err
}

func itemOf(b batch.Batch) item {
	record, _, _ := batch.ParseRecord(b.Records())
	key, n := binary.Uvarint(record.Value)
	other, _ := binary.Uvarint(record.Value[n:])
	return item{key: key, offset: uint64(b.BaseOffset()), other: Offset(other)}
}

// applyTo puts or cancels.
func (i item) applyTo(keys map[uint64]bool) {
	if delete(keys, i.key); i.key == i.offset {
		keys[i.key] = true
	}
}

// keys returns those that are put and not cancelled, by what is committed of its own log.
func (r *replica) keys() (map[uint64]bool, error) {
	keys, l := map[uint64]bool{}, r.logs[staging]
	return keys, l.Batches(l.Start(), r.committed[staging], func(b batch.Batch) error {
		if b.Count() > 0 {
			itemOf(b).applyTo(keys)
		}
		return nil
	})
}

// drop is retention and a cleaning, behind a snapshot.
func (r *replica) drop() error {
	if r.isBlank || r.n.Status().Condition >= Copying {
		return nil
	}
	if err := r.n.disk.WriteFileAtomic(r.path("snapshot"), fmt.Append(nil, r.committed[0], r.committed[1])); err != nil {
		return err
	}
	r.proven = r.committed
	keys, err := r.keys()
	start := max(0, r.committed[visible]-Offset(r.n.w.rng.IntN(20)))
	if err = errors.Join(err, r.logs[visible].AdvanceStart(start), r.logs[staging].Checkpoint()); err != nil {
		return err
	}
	keys = maps.Clone(keys)
	_, err = r.logs[staging].Rewrite(log.RewriteRequest{
		Choose: func(s log.SealedSegment) bool { return s.End <= r.committed[staging] },
		Filter: func(dst []byte, b batch.Batch, floor compaction.Floor) ([]byte, error) {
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
