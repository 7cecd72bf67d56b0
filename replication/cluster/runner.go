package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// runner drives a raftgroup.Group: its goroutine calls Advance whenever the Group has input. Other
// goroutines that need the Group's internal state hold the owner lock. Member and metadataMember
// both embed a runner.
type runner struct {
	node  *partition.Node
	host  raftgroup.Host
	group atomic.Pointer[raftgroup.Group] // nil until open
	// onStatus is called when the term, leader, condition or ISR changes. It must not block.
	onStatus func()
	// hasFailed is set once a partition has reported an error, so some may be offline.
	hasFailed atomic.Bool
	quit      chan struct{}
	done      sync.WaitGroup
	repair    repairFlags

	owner struct { // held during Advance, partition removal and recovery steps
		lockorder.Mutex[lockorder.MemberOwner]
		lastStatus raftgroup.Status
	}
}

// open opens the Raft group whose log is in the directory name under disk. The host's replicas must
// be open.
func (r *runner) open(disk Disk, name string, limits Limits, o raftgroup.Options) error {
	n := r.node
	o.Host, o.Committer, o.Dir = r.host, n.Committer, disk.FS.PathJoin(disk.Dir, name)
	o.Log = raftLogOptions(n, name)
	o.Log.CleanShutdown = disk.CleanShutdown
	o.Now = func() clock.UnixMs { return clock.ToMs(n.Clock.Now()) }
	o.BacklogBytes, o.MarkBytes = limits.BacklogBytes, limits.MarkBytes
	o.MessageBytes = limits.MessageBytes
	o.IsVerified = r.repair.isVerified.Load()
	o.Stalls = vfs.TimerOf(n.FS)
	o.Transport = stallFilter{o.Transport, o.Stalls}
	g, err := raftgroup.Open(o)
	if err != nil {
		return err
	}
	r.repair.wasCorruptAtOpen.Store(g.Status().Condition == raftgroup.Corrupt)
	r.group.Store(g)
	return nil
}

// Group returns the Raft group, or nil until it is open. Only the runner may call its Advance and
// Close methods.
func (r *runner) Group() *raftgroup.Group { return r.group.Load() }

// Start starts the goroutine of an open Raft group. It does nothing in manual mode, in which a
// simulation calls Step instead.
func (r *runner) Start() {
	if r.node.Manual || r.quit != nil || r.Group() == nil {
		return
	}
	r.quit = make(chan struct{})
	// Stopped and waited for by Close.
	r.done.Go(r.run)
}

// run is the Raft goroutine. It has no timer: the broker ticks all Raft groups together, which
// reduces idle wakeups.
func (r *runner) run() {
	g := r.Group()
	for {
		select {
		case <-r.quit:
			return
		case <-g.Woken():
			r.node.YieldToAppends()
			if _, err := r.advance(); err != nil {
				r.host.Resign()
				r.node.OnFailure(fmt.Errorf("member of a replica group: %w", err))
				return
			}
		}
	}
}

func (r *runner) advance() (wantsCommit bool, err error) {
	r.owner.Lock()
	defer r.owner.Unlock()
	wantsCommit, err = r.Group().Advance()
	s, prev := r.Status(), &r.owner.lastStatus
	if s.Term != prev.Term || s.Leader != prev.Leader || s.Leads != prev.Leads ||
		s.Condition != prev.Condition || s.Changing != prev.Changing || s.Seal != prev.Seal ||
		s.QuorumLevel != prev.QuorumLevel || !slices.Equal(s.InSync, prev.InSync) ||
		!slices.Equal(s.Promoting, prev.Promoting) {
		r.onStatus()
	}
	r.owner.lastStatus = s
	return wantsCommit, err
}

// stepsMax limits the iterations of Step, in case a bug keeps a Raft group from becoming idle.
const stepsMax = 50_000

// Step runs the member in manual mode until it needs another message or tick.
func (r *runner) Step() error {
	for i := 0; i < stepsMax && r.Group() != nil; i++ {
		wantsCommit, err := r.advance()
		if err != nil || !wantsCommit {
			return err
		}
		if _, err := r.node.Committer.CommitOnce(); partition.IsTransient(err) {
			r.Report(err)
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Close stops the goroutine and closes the Raft group. It must be called after the timer index has
// stopped waiting for disk space, and before the partitions are closed.
func (r *runner) Close() error {
	if r.quit != nil {
		close(r.quit)
		r.done.Wait()
		r.quit = nil
	}
	r.owner.Lock() // A request of a forced recovery may be using the group.
	defer r.owner.Unlock()
	if g := r.Group(); g != nil {
		return g.Close()
	}
	return nil
}

// NotifyAppended implements partition.RaftGroup. Like AwaitRoom and ReadIndex, it is called only by
// current or former leaders, so the Raft group has been opened.
func (r *runner) NotifyAppended(id raftgroup.PartitionID, bytes int) {
	r.Group().NotifyAppended(id, bytes)
}

// AwaitRoom implements partition.RaftGroup. It rejects writes while the disk hangs, because the
// Raft goroutine may be blocked and unable to resign.
func (r *runner) AwaitRoom(ctx context.Context) error {
	if vfs.TimerOf(r.node.FS).Stall() > 0 {
		return fmt.Errorf("%w: this broker's disk hangs; refresh the metadata to find the new leader",
			partition.ErrNotLeader)
	}
	return r.Group().AwaitRoom(ctx)
}

// ReadIndex implements partition.RaftGroup.
func (r *runner) ReadIndex() *raftgroup.ReadIndex { return r.Group().ReadIndex() }

// Flushed implements partition.RaftGroup.
func (r *runner) Flushed() {
	if g := r.Group(); g != nil {
		g.Flushed()
	}
}

// Report implements partition.RaftGroup.
func (r *runner) Report(err error) {
	r.hasFailed.Store(true)
	if g := r.Group(); g != nil {
		g.Report(err)
	}
}

// Status implements partition.RaftGroup. A member that is not open yet reports Copying.
func (r *runner) Status() raftgroup.Status {
	if g := r.Group(); g != nil {
		return g.Status()
	}
	return raftgroup.Status{Condition: raftgroup.Copying}
}
