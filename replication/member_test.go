package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

const oneDay = 24 * time.Hour

// put appends records without a producer ID, and expects them to be acknowledged.
func (n *node) put(recs ...rec) {
	n.t.Helper()
	ack, err := n.try(n.batch(-1, -1, recs...), nil)
	if err != nil {
		n.t.Fatal(err)
	}
	n.idle()
	if _, err := ack.Result(); !ack.IsDone() || err != nil {
		n.t.Fatalf("%v is not acknowledged: %v", recs, err)
	}
}

// advance advances the clock and runs the node until idle.
func (n *node) advance(d time.Duration) {
	n.t.Helper()
	n.clock.Advance(d)
	n.idle()
}

// putIsolated isolates the leader, appends a batch to it, and returns the next leader.
func (c *trio) putIsolated(b batch.Batch, meanwhile func()) *node {
	c.t.Helper()
	old := c.leader
	c.isolated = old
	ack, err := old.try(b, nil)
	c.must(err)
	old.idle()
	meanwhile()
	c.elect()
	c.catchUp()
	if !ack.IsDone() {
		c.t.Fatal("a producer is still waiting for a deposed leader")
	}
	if _, err := ack.Result(); !errors.Is(err, partition.ErrNotLeader) {
		c.t.Fatalf("the uncommitted batch completed with %v, want ErrNotLeader", err)
	}
	return c.leader
}

func (c *trio) powerCut(n *node) { c.cutPower(n, 0, rand.New(rand.NewPCG(1, 2))) }

func TestFollowerRejectsProduceAndFetch(t *testing.T) {
	c := startTrio(t)
	c.leader.put(rec{value: "a"})
	c.catchUp()
	f := c.followers()[0]
	if _, err := f.try(f.batch(-1, -1, rec{value: "b"}), nil); !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("an append to a follower gives %v", err)
	}
	_, _, err := f.part().Read(nil, partition.FetchRead{MaxBytes: 1 << 10})
	if !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("a read from a follower gives %v", err)
	}
	epoch := c.leader.part().LeaderEpoch()
	c.transferTo(f)
	f.wantValues("a")
	if got := f.part().LeaderEpoch(); got <= epoch {
		t.Errorf("the leader epoch goes from %d to %d", epoch, got)
	}
}

// TestFollowerAppliesRecordBeforeDelivery covers one schedule step that finds both a staged record
// and its delivery.
func TestFollowerAppliesRecordBeforeDelivery(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"far", new(60_000)})
	c.stepFollower(f)
	n.put(rec{"soon", new(1000)})
	n.advance(time.Second)
	c.stepFollower(f)
	c.transferTo(f)
	f.advance(time.Minute)
	f.wantValues("soon", "far")
}

// TestNewLeaderCatchesUpBeforeDelivering covers a schedule that has applied records, but not their
// delivery or cancellation.
func TestNewLeaderCatchesUpBeforeDelivering(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"delivered", new(1000)})
	n.sendAcked(0, "cancelled", "chronos-schedule-delay=2s", "chronos-schedule-id=x")
	c.stepFollower(f)
	n.advance(time.Second)
	n.sendAcked(0, "", "chronos-schedule-cancel=x")
	n.put(rec{"unheard", new(500)})
	c.transferTo(f)
	f.advance(time.Second)
	f.wantValues("delivered", "unheard")
}

// TestNewLeaderOrdersDueNowRecords checks that a producer's next batch does not overtake its
// due-now record after a leader change.
func TestNewLeaderOrdersDueNowRecords(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"far", new(60_000)})
	c.stepFollower(f)
	_, err := n.try(n.batch(5, 0, rec{"first", new(0)}, rec{"later", new(1000)}), nil)
	c.must(err)
	c.must(n.CommitOnce())
	c.stepFollower(f)
	c.transferTo(f)
	f.append(f.batch(5, 2, rec{value: "second"}))
	f.advance(time.Second)
	f.wantValues("first", "second", "later")
}

// TestRetryOnNewLeader checks that the batch is stored once, and acknowledged with its original
// offset.
func TestRetryOnNewLeader(t *testing.T) {
	c := startTrio(t)
	old, b := c.leader, c.leader.batch(5, 0, rec{value: "a"})
	_, err := old.try(b, nil)
	c.must(err)
	c.exchange() // The followers receive the batch, but not its commit.
	c.isolated = old
	n := c.elect()
	if p := n.part(); p.HighWatermark() != 1 || p.LogEnd() != 1 {
		t.Fatalf("it leads at high watermark %d, log end %d", p.HighWatermark(), p.LogEnd())
	}
	n.wantAck(n.append(b), 0)
	n.wantValues("a")
}

// dedupCases builds a batch with the value "x" for each way of detecting duplicates.
var dedupCases = map[string]func(n *node) batch.Batch{
	"sequence":   func(n *node) batch.Batch { return n.batch(5, 1, rec{value: "x"}) },
	"message id": func(n *node) batch.Batch { return n.withIDs("x") },
}

// TestDeposedLeaderForgetsTruncatedBatch checks that the retry of a truncated batch is not a
// duplicate, by sequence number or by message ID.
func TestDeposedLeaderForgetsTruncatedBatch(t *testing.T) {
	for name, build := range dedupCases {
		t.Run(name, func(t *testing.T) {
			c := startTrio(t)
			old := c.leader
			old.append(old.batch(5, 0, rec{value: "committed"}))
			old.idle()
			c.putIsolated(build(old), func() {}).put(rec{value: "other 1"}, rec{value: "other 2"})
			c.transferTo(old)
			ack := old.append(build(old))
			old.idle()
			old.wantAck(ack, 3)
			old.wantValues("committed", "other 1", "other 2", "x")
		})
	}
}

// TestFollowerForgetsTruncatedBatch replaces an uncommitted batch on a follower, which must later
// accept its retry.
func TestFollowerForgetsTruncatedBatch(t *testing.T) {
	c := startTrio(t)
	f, b := c.followers()[0], c.leader.batch(5, 0, rec{value: "cut"})
	c.catchUp()
	raw := slices.Clone(b)
	raw.SetLeaderEpoch(c.leader.part().LeaderEpoch())
	r := f.part().Replica()
	c.must(errors.Join(r.Append(progress.PartitionLog, raw, 0), r.Truncate(raftgroup.Ends{})))
	c.leader.put(rec{value: "other"})
	c.transferTo(f)
	f.append(b)
	f.idle()
	f.wantValues("other", "cut")
}

// TestNoSnapshotOfUncommittedBatch checks that a checkpoint excludes uncommitted batches. Recovery
// would treat them as committed, and drop their retries.
func TestNoSnapshotOfUncommittedBatch(t *testing.T) {
	for name, build := range dedupCases {
		t.Run(name, func(t *testing.T) {
			c := startTrio(t)
			old := c.leader
			old.append(old.batch(5, 0, rec{value: "committed"}))
			old.idle()
			c.putIsolated(build(old), func() { c.must(old.CheckpointAll()) }).put(rec{value: "other"})
			c.catchUp()
			c.powerCut(old)
			c.transferTo(old)
			old.append(build(old))
			old.idle()
			old.wantValues("committed", "other", "x")
		})
	}
}

// TestDeposedLeaderReleasesGateWaiters checks that a blocked append fails when its leader steps
// down, because the watermarks that it waits for never advance.
func TestDeposedLeaderReleasesGateWaiters(t *testing.T) {
	c := startTrio(t)
	old := c.leader
	old.put(rec{"makes the staging log", new(60_000)})
	c.isolated = old
	_, err := old.try(old.batch(5, 0, rec{"staged", new(1000)}), nil)
	c.must(err)
	p, behind, acked := old.part(), old.batch(5, 1, rec{value: "plain"}), make(chan error, 1)
	go func() {
		_, err := p.Append(t.Context(), behind, partition.AppendOptions{})
		acked <- err
	}()
	for probe := partition.NewProbe(p); !probe.HasWaiters(); runtime.Gosched() {
		if len(acked) > 0 {
			t.Fatalf("the gate is open: %v", <-acked)
		}
	}
	c.until("the leader has stepped down", func() bool { return !old.status().Leads })
	if partition.NewProbe(p).HasWaiters() {
		t.Fatal("a producer is still waiting at the gate of a deposed leader")
	}
	if err := <-acked; !errors.Is(err, partition.ErrNotLeader) {
		t.Fatalf("the blocked append returned %v, want ErrNotLeader", err)
	}
}

// TestProducersWaitForABacklog checks that appends block until the backlog is committed or the
// leadership ends.
func TestProducersWaitForABacklog(t *testing.T) {
	const backlogBytes = 1 << 10
	c := startTrioBy(t, 1, TopicSpec{Partitions: 1}, func(_ *Options, l *cluster.Limits) {
		l.BacklogBytes = backlogBytes
	})
	n := c.leader
	large, small := n.batch(-1, -1, rec{value: strings.Repeat("x", backlogBytes)}), n.batch(-1, -1, rec{value: "y"})
	fill := func() {
		t.Helper()
		_, err := n.try(large, nil)
		c.must(err)
		if _, err := n.try(small, nil); !errors.Is(err, errGate) {
			t.Fatalf("a batch behind a full backlog gives %v, and should wait", err)
		}
	}
	fill()
	n.idle()
	c.isolated = n
	fill()
	c.until("the leader has stepped down", func() bool { return !n.status().Leads })
	if _, err := n.try(small, nil); !errors.Is(err, partition.ErrNotLeader) {
		t.Fatalf("when the leadership has ended, a batch gives %v", err)
	}
}

// TestADeliveryThatAgedOutIsNotRepeatedByAFollower covers a follower that has applied the delivery,
// and a follower that was isolated until only the settlement remained. Both then lose power.
func TestADeliveryThatAgedOutIsNotRepeatedByAFollower(t *testing.T) {
	for _, isIsolated := range []bool{false, true} {
		c := startTrio(t)
		n, f := c.leader, c.followers()[0]
		n.put(rec{"far", new(int(100 * oneDay / time.Millisecond))})
		n.put(rec{"soon", new(1000)})
		c.stepFollower(f)
		if isIsolated {
			c.isolated = f
		}
		n.advance(time.Second)
		n.advance(8 * oneDay)
		c.must(n.Retain())
		n.idle()
		c.catchUp()
		c.must(f.CheckpointAll())
		if start := partition.NewProbe(f.part()).Log(progress.PartitionLog).Start(); start != 1 {
			t.Fatalf("isolated %v: the follower's log starts at %d", isIsolated, start)
		}
		c.powerCut(f)
		c.transferTo(f)
		f.advance(100 * oneDay)
		f.wantValues("far")
	}
}

// TestMessageIDsAgeOnEveryReplica checks that a replica that receives a record late uses the
// original append time for its ID.
func TestMessageIDsAgeOnEveryReplica(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 1, Configs: map[string]string{"retention.ms": "-1"}})
	n, f := c.leader, c.followers()[0]
	c.isolated = f
	n.sendIDs(0, "a")
	for range 9 {
		n.advance(oneDay)
		c.must(n.Retain())
		n.idle()
	}
	c.transferTo(f)
	f.sendIDs(1, "a")
	c.transferTo(n)
	n.sendIDs(-1, "a")
	n.wantValues("a", "a")
}

// TestMarkerRetryOnNewLeader covers a coordinator that did not receive the old leader's response.
func TestMarkerRetryOnNewLeader(t *testing.T) {
	for _, commit := range []bool{true, false} {
		c := startTrio(t)
		n, f := c.leader, c.followers()[0]
		n.inTxn(n.txn(5, 0, 0, rec{"soon", new(1000)}))
		n.inTxn(n.txn(5, 0, 1, rec{value: "plain"}))
		n.idle()
		marker := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 1, Commit: commit, RaisesEpoch: true}
		_, err := n.part().EndTransaction(marker)
		c.must(errors.Join(err, n.CommitOnce()))
		c.transferTo(f)
		if _, err := f.part().EndTransaction(marker); err != nil {
			t.Fatalf("commit: %v: the repeated marker gives %v", commit, err)
		}
		f.inTxn(f.txn(5, 1, 0, rec{value: "second"}))
		f.idle()
		f.end(5, 2, true)
		f.advance(time.Second)
		if commit {
			f.wantCommitted("plain", "second", "soon")
		} else {
			f.wantCommitted("second")
		}
	}
}

// TestAReplicaWithALostLogNeverLeads also checks that the other replicas keep working.
func TestAReplicaWithALostLogNeverLeads(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{value: "a"})
	c.catchUp()
	folder := f.partDir()
	c.must(f.Manager.Close())
	c.must(f.fs.RemoveAll(folder))
	c.stale = f // Without the metadata leader, the broker cannot begin to rebuild the replica.
	c.must(c.open(f))
	c.until("the leader knows of the loss", func() bool {
		return slices.Equal(n.status().Lost, []raftgroup.MemberID{c.memberID(f)})
	})
	c.beginTransfer(f)
	ticks := 0
	c.until("an election would be over", func() bool { ticks++; return ticks > 100 })
	if s := f.status(); s.Leads || s.Condition != raftgroup.Corrupt {
		t.Fatalf("its status is %+v", s)
	}
	c.elect().put(rec{value: "b"})
	c.leader.wantValues("a", "b")
}

func TestABrokerDoesNotStartAsASingleNode(t *testing.T) {
	c := startTrio(t)
	n := c.followers()[0]
	c.must(n.Manager.Close())
	o := Options{NodeID: n.NodeID(), DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true}
	if _, err := Open(o); !errors.Is(err, ErrOtherNode) {
		t.Errorf("a start as a single node gives %v", err)
	}
	c.must(c.open(n))
	c.catchUp()
}

// slowDisk blocks the next write of a producer snapshot, once it is armed.
type slowDisk struct {
	vfs.FS
	isArmed *atomic.Bool
	wait    func()
}

func (d slowDisk) WriteFileAtomic(name string, data []byte) error {
	if strings.HasSuffix(name, datadir.ProducerSnapshot) && d.isArmed.Swap(false) {
		d.wait()
	}
	return d.FS.WriteFileAtomic(name, data)
}

// TestNoPartitionLeadsBeforeAllCan blocks the second partition's leader transition with a
// checkpoint. The first partition must reject a cancellation meanwhile, because it would miss the
// record in the second.
func TestNoPartitionLeadsBeforeAllCan(t *testing.T) {
	began, goOn := make(chan struct{}), make(chan struct{})
	disk := slowDisk{isArmed: new(atomic.Bool), wait: func() { close(began); <-goOn }}
	c := startTrioBy(t, 1, TopicSpec{Partitions: 2}, func(o *Options, _ *cluster.Limits) {
		disk.FS = o.FS
		o.FS = disk
	})
	f := c.followers()[0]
	c.leader.sendAcked(1, "cancelled", inAMinute, scheduleID)
	c.catchUp()
	first, second, errs := f.at(0), f.at(1), make(chan error, 2)
	disk.isArmed.Store(true)
	go func() { errs <- second.Checkpoint(nil) }()
	<-began
	b, epoch := f.record("", cancel), first.LeaderEpoch()
	go func() {
		defer close(goOn)
		for first.LeaderEpoch() == epoch && t.Context().Err() == nil {
			runtime.Gosched()
		}
		_, err := first.Append(t.Context(), b, partition.AppendOptions{})
		errs <- err
	}()
	c.transferTo(f)
	if err := <-errs; !errors.Is(err, partition.ErrNotLeader) {
		t.Fatalf("a cancel during the take-over gives %v", err)
	}
	c.must(<-errs)
	f.sendAcked(0, "", cancel)
	f.advance(2 * time.Minute)
	f.wantAll()
}

// addUnpausedPartition adds a second partition, like a broker that crashes before it can pause that partition.
func (c *trio) addUnpausedPartition() {
	c.t.Helper()
	spec := GrowSpec{ID: c.leader.topic.ID, Partitions: 2, Assignment: [][]int32{{1, 2, 3}}}
	c.must(c.leader.changeCluster(c.t.Context(), false, func(image *metadata.Image) ([]metadata.Command, error) {
		commands, grown, err := c.leader.planGrowth(image, spec)
		for _, n := range c.nodes {
			n.topic = grown
		}
		return commands, err
	}))
}

// TestNewLeaderPausesNewPartitions covers a previous leader that did not pause the new partition of
// a paused topic.
func TestNewLeaderPausesNewPartitions(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	if err := f.part().Pause(t.Context(), false); !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("a command to a follower returned %v", err)
	}
	c.must(n.part().Pause(t.Context(), true))
	c.addUnpausedPartition()
	c.catchUp()
	c.isolated = n
	f = c.elect()
	c.catchUp()
	f.sendAcked(1, "held", inAMinute)
	f.advance(2 * time.Minute)
	f.wantAll()
	c.must(f.at(1).Pause(t.Context(), false))
	f.idle()
	f.wantAll("held")
}

// TestTruncatedPauseOfNewPartition covers a truncation that leaves the new partition with an empty,
// unpaused schedule.
func TestTruncatedPauseOfNewPartition(t *testing.T) {
	c := startTrio(t)
	n := c.leader
	c.must(n.part().Pause(t.Context(), true))
	c.stale = c.followers()[0] // It leads next, and cannot pause a partition that it does not know.
	raftGroupOf(c.followers()[1].Manager).SetNotServing(true)
	c.addUnpausedPartition()
	c.isolated = n
	c.must(errors.Join(n.at(1).EnsureSchedule(), n.at(1).BeginPause(), n.CommitOnce()))
	c.elect()
	raftGroupOf(c.followers()[1].Manager).SetNotServing(false)
	c.catchUp()
	if n.at(1).Schedule() == nil || n.at(1).IsPaused() {
		t.Fatal("the truncation should leave an empty schedule that is not paused")
	}
	c.transferTo(n)
	c.syncMetadata()
	n.sendAcked(1, "held", inAMinute)
	n.advance(2 * time.Minute)
	n.wantAll()
}

// TestOfflineLeaderReplicatesNothingMore takes a partition offline before it has propagated a
// replacement. If the batch were replicated without the pending propagation, the next leader would
// deliver both records.
func TestOfflineLeaderReplicatesNothingMore(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 2})
	n := c.leader
	n.sendAcked(0, "old", inAMinute, scheduleID)
	broken, ack := n.at(1), n.sendTo(1, "new", inAMinute, scheduleID)
	n.node.OnOffline = func(*partition.Partition) { c.exchange() } // The Raft group runs during the transition.
	takeOffline(broken)
	if _, err := ack.Result(); err == nil {
		t.Fatal("the batch is acknowledged")
	}
	c.isolated = n
	target := c.elect()
	target.advance(2 * time.Minute)
	target.wantAll("old")
}

// TestIDsKnownOnlyToIndex restarts a follower whose producer snapshot says that its log has no
// message IDs. When it later deletes the records as leader, it must still preserve their IDs for
// the other replicas.
func TestIDsKnownOnlyToIndex(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 1})
	n, f, late := c.leader, c.followers()[0], c.followers()[1]
	c.isolated = late
	for base := 0; base < 1<<14; base += 1 << 12 { // enough IDs to trigger a save
		ids := make([]string, 1<<12)
		for i := range ids {
			ids[i] = fmt.Sprint("m", base+i)
		}
		n.sendIDs(batch.Offset(base), ids...)
	}
	hasAll := func() bool { return f.status().Applied == n.status().Last }
	c.until("the follower has caught up", hasAll)
	c.must(f.FlushIndex())
	c.powerCut(f)
	n.put(rec{value: "plain"})
	c.until("the restarted follower has caught up", hasAll)
	c.beginTransfer(f)
	c.until("the follower is the leader", func() bool { return f.status().Leads })
	c.leader = f
	_, err := f.part().DeleteRecords(t.Context(), partition.BeforeHighWatermark)
	c.must(err)
	c.transferTo(late)
	late.sendIDs(-1, "m7")
	late.wantValues()
}

// TestBrokerRejectsPeriodicFsync checks that Open rejects the mode in which a write is acknowledged
// before it is durable, and leaves the directory usable.
func TestBrokerRejectsPeriodicFsync(t *testing.T) {
	b := newTrioBroker(0, cluster.Options{Network: trioNetwork(func(trioFrame) {})})
	o := Options{
		NodeID: b.Node(), DataDir: "/data", FS: vfs.NewCrash(1), FsyncMode: log.Periodic, Broker: b,
	}
	m, err := Open(o)
	if err == nil {
		t.Fatalf("a broker opened in periodic fsync mode; Close returned %v", m.Close())
	}
	if !strings.Contains(err.Error(), "fsync mode other than periodic") {
		t.Fatalf("got error %v, want a rejection of the fsync mode", err)
	}
	o.Broker = nil
	if m, err = Open(o); err != nil {
		t.Fatalf("a single node must accept the same options: %v", err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}
