package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// runner is the owner of a group.Group: one goroutine, which Close stops.
type runner struct {
	node  *partition.Node
	host  group.Host
	group atomic.Pointer[group.Group] // nil until open
	// onStatus hears that who leads has changed, or who is in sync. It does not block, and is nil
	// without a broker.
	onStatus func()
	// hasFailed says that a partition has reported an error, so some may be offline.
	hasFailed atomic.Bool
	quit      chan struct{}
	done      sync.WaitGroup
	healing   healing

	owner struct { // held during Advance, and by who takes a partition away
		lockorder.Mutex[lockorder.MemberOwner]
		told group.Status
	}
}

// open opens the group, whose own log is the folder name of a disk. The host's replicas are open.
func (r *runner) open(disk Disk, name string, limits Limits, o group.Options) error {
	n := r.node
	o.Host, o.Committer, o.Dir = r.host, n.Committer, disk.FS.PathJoin(disk.Dir, name)
	o.Log = log.Options{
		FS: n.FS, Clock: n.Clock, Logger: n.Logger, Journal: n.Journal, Buffers: n.Buffers,
		Name: name, Settled: disk.Settled,
	}
	o.Now = func() clock.UnixMs { return clock.ToMs(n.Clock.Now()) }
	o.BacklogBytes, o.MarkBytes = limits.BacklogBytes, limits.MarkBytes
	o.MessageBytes, o.ReserveBytes = limits.MessageBytes, limits.ReserveBytes
	o.IsVerified = r.healing.isVerified.Load()
	o.Stalls = vfs.TimerOf(n.FS)
	o.Transport = silentInStall{o.Transport, o.Stalls}
	g, err := group.Open(o)
	if err != nil {
		return err
	}
	r.healing.wasDamagedAtOpen.Store(g.Status().Condition == group.Damaged)
	r.group.Store(g)
	return nil
}

// Group returns the group, for messages, orders and its status; nil until it is open. Advance and
// Close are the runner's.
func (r *runner) Group() *group.Group { return r.group.Load() }

// Start lets an open group run, unless the node is a Manual one.
func (r *runner) Start() {
	if r.node.Manual || r.quit != nil || r.Group() == nil {
		return
	}
	r.quit = make(chan struct{})
	// Stopped and waited for by Close.
	r.done.Go(r.run)
}

func (r *runner) run() {
	g, timer := r.Group(), r.node.Clock.NewTimer(tick)
	defer timer.Stop()
	if r.onStatus != nil {
		timer.Stop() // A broker ticks all its groups at once: an idle process pays for each waking.
	}
	for {
		select {
		case <-r.quit:
			return
		case <-timer.C():
			g.Tick()
			timer.Reset(tick)
		case <-g.Woken():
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
	s, was := r.Status(), &r.owner.told
	if r.onStatus != nil && (s.Term != was.Term || s.Leader != was.Leader || s.Leads != was.Leads ||
		s.Condition != was.Condition || s.Changing != was.Changing ||
		!slices.Equal(s.InSync, was.InSync)) {
		r.onStatus()
	}
	r.owner.told = s
	return wantsCommit, err
}

// stepsMax bounds Step: a group that never becomes idle is a bug.
const stepsMax = 50_000

// Step lets the member of a Manual node do all that it can without another message or tick.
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

// Close may be called only when the index waits for space no more. It comes before that of the
// partitions.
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

// Grown implements partition.Group. Like AwaitRoom and Confirm it is called by who leads, or has.
func (r *runner) Grown(id group.PartitionID, bytes int) { r.Group().Grown(id, bytes) }

// AwaitRoom implements partition.Group. It refuses writes while the disk hangs, because the group's
// goroutine may be blocked and unable to resign.
func (r *runner) AwaitRoom(ctx context.Context) error {
	if vfs.TimerOf(r.node.FS).Stall() > 0 {
		return fmt.Errorf("%w: this broker's disk hangs; ask for the new leader", partition.ErrNotLeader)
	}
	return r.Group().AwaitRoom(ctx)
}

// Confirm implements partition.Group.
func (r *runner) Confirm() *group.Confirmation { return r.Group().Confirm() }

// Flushed implements partition.Group.
func (r *runner) Flushed() {
	if g := r.Group(); g != nil {
		g.Flushed()
	}
}

// Report implements partition.Group.
func (r *runner) Report(err error) {
	r.hasFailed.Store(true)
	if g := r.Group(); g != nil {
		g.Report(err)
	}
}

// Status implements partition.Group. A member that is not open has nothing yet.
func (r *runner) Status() group.Status {
	if g := r.Group(); g != nil {
		return g.Status()
	}
	return group.Status{Condition: group.Copying}
}
