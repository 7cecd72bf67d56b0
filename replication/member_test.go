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

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const oneDay = 24 * time.Hour

// put appends records without a producer, and lets the node come to rest.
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

// pass lets time go by, and the node come to rest.
func (n *node) pass(d time.Duration) {
	n.t.Helper()
	n.clock.Advance(d)
	n.idle()
}

// putUnheard appends a batch to a leader that nobody hears any more, and returns the next leader.
func (c *trio) putUnheard(b batch.Batch, meanwhile func()) *node {
	c.t.Helper()
	old := c.leader
	c.away = old
	ack, err := old.try(b, nil)
	c.must(err)
	old.idle()
	meanwhile()
	c.elect()
	c.catchUp()
	if !ack.IsDone() {
		c.t.Fatal("a producer still waits for a member that leads no more")
	}
	if _, err := ack.Result(); !errors.Is(err, partition.ErrNotLeader) {
		c.t.Fatalf("what was never committed is answered with %v", err)
	}
	return c.leader
}

func (c *trio) powerCut(n *node) { c.cutPower(n, 0, rand.New(rand.NewPCG(1, 2))) }

func TestAFollowerTakesAndShowsNothing(t *testing.T) {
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
	c.handTo(f)
	f.wantValues("a")
	if got := f.part().LeaderEpoch(); got <= epoch {
		t.Errorf("the leader epoch goes from %d to %d", epoch, got)
	}
}

// TestAFollowerTakesARecordBeforeItsDelivery: one step of its schedule finds both.
func TestAFollowerTakesARecordBeforeItsDelivery(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"far", at(60_000)})
	c.follow(f)
	n.put(rec{"soon", at(1000)})
	n.pass(time.Second)
	c.follow(f)
	c.handTo(f)
	f.pass(time.Minute)
	f.wantValues("soon", "far")
}

// TestANewLeaderFollowsBeforeItDelivers: its schedule has heard of a record, and not of its end.
func TestANewLeaderFollowsBeforeItDelivers(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"delivered", at(1000)})
	n.sentTo(0, "cancelled", "chronos-schedule-delay=2s", "chronos-schedule-id=x")
	c.follow(f)
	n.pass(time.Second)
	n.sentTo(0, "", "chronos-schedule-cancel=x")
	n.put(rec{"unheard", at(500)})
	c.handTo(f)
	f.pass(time.Second)
	f.wantValues("delivered", "unheard")
}

// TestANewLeaderKnowsWhatWasDueAtOnce: a producer's next batch must not pass it.
func TestANewLeaderKnowsWhatWasDueAtOnce(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"far", at(60_000)})
	c.follow(f)
	_, err := n.try(n.batch(5, 0, rec{"first", at(0)}, rec{"later", at(1000)}), nil)
	c.must(err)
	c.must(n.CommitOnce())
	c.follow(f)
	c.handTo(f)
	f.append(f.batch(5, 2, rec{value: "second"}))
	f.pass(time.Second)
	f.wantValues("first", "second", "later")
}

// TestABatchThatIsSentAgainToANewLeader is stored once, and answered with its first offset.
func TestABatchThatIsSentAgainToANewLeader(t *testing.T) {
	c := startTrio(t)
	old, b := c.leader, c.leader.batch(5, 0, rec{value: "a"})
	_, err := old.try(b, nil)
	c.must(err)
	c.carry() // The followers get it, and never hear that it is committed.
	c.away = old
	n := c.elect()
	if p := n.part(); p.HighWatermark() != 1 || p.LogEnd() != 1 {
		t.Fatalf("it leads at high watermark %d, log end %d", p.HighWatermark(), p.LogEnd())
	}
	n.wantAck(n.append(b), 0)
	n.wantValues("a")
}

// recognizable builds a batch "x" for each way to know one again.
var recognizable = map[string]func(n *node) batch.Batch{
	"sequence":   func(n *node) batch.Batch { return n.batch(5, 1, rec{value: "x"}) },
	"message id": func(n *node) batch.Batch { return n.known("x") },
}

// TestWhoLosesTheLeadForgetsWhatWasCut: neither sequence nor message id makes a duplicate of a batch
// that is sent again.
func TestWhoLosesTheLeadForgetsWhatWasCut(t *testing.T) {
	for name, build := range recognizable {
		t.Run(name, func(t *testing.T) {
			c := startTrio(t)
			old := c.leader
			old.append(old.batch(5, 0, rec{value: "committed"}))
			old.idle()
			c.putUnheard(build(old), func() {}).put(rec{value: "other 1"}, rec{value: "other 2"})
			c.handTo(old)
			ack := old.append(build(old))
			old.idle()
			old.wantAck(ack, 3)
			old.wantValues("committed", "other 1", "other 2", "x")
		})
	}
}

// TestAFollowerForgetsWhatWasCut: it has taken a batch that was never committed, and then another in its place.
func TestAFollowerForgetsWhatWasCut(t *testing.T) {
	c := startTrio(t)
	f, b := c.followers()[0], c.leader.batch(5, 0, rec{value: "cut"})
	c.catchUp()
	raw := slices.Clone(b)
	raw.SetLeaderEpoch(c.leader.part().LeaderEpoch())
	r := f.part().Replica()
	c.must(errors.Join(r.Append(progress.Visible, raw, 0), r.Cut(group.Ends{})))
	c.leader.put(rec{value: "other"})
	c.handTo(f)
	f.append(b)
	f.idle()
	f.wantValues("other", "cut")
}

// TestNoSnapshotOfWhatMayBeCut: a start would take it for proof of a commit, and the batch for a duplicate.
func TestNoSnapshotOfWhatMayBeCut(t *testing.T) {
	for name, build := range recognizable {
		t.Run(name, func(t *testing.T) {
			c := startTrio(t)
			old := c.leader
			old.append(old.batch(5, 0, rec{value: "committed"}))
			old.idle()
			c.putUnheard(build(old), func() { c.must(old.CheckpointAll()) }).put(rec{value: "other"})
			c.catchUp()
			c.powerCut(old)
			c.handTo(old)
			old.append(build(old))
			old.idle()
			old.wantValues("committed", "other", "x")
		})
	}
}

// TestWhoLosesTheLeadEndsWaitsAtTheGate: no mark of a leader that is cut off moves any more.
func TestWhoLosesTheLeadEndsWaitsAtTheGate(t *testing.T) {
	c := startTrio(t)
	old := c.leader
	old.put(rec{"makes the staging log", at(60_000)})
	c.away = old
	_, err := old.try(old.batch(5, 0, rec{"staged", at(1000)}), nil)
	c.must(err)
	p, behind, answered := old.part(), old.batch(5, 1, rec{value: "plain"}), make(chan error, 1)
	go func() {
		_, err := p.Append(t.Context(), behind, partition.AppendOptions{})
		answered <- err
	}()
	for probe := partition.NewProbe(p); !probe.IsWaitedFor(); runtime.Gosched() {
		if len(answered) > 0 {
			t.Fatalf("the gate is open: %v", <-answered)
		}
	}
	c.until("it leads no more", func() bool { return !old.status().Leads })
	if partition.NewProbe(p).IsWaitedFor() {
		t.Fatal("a producer still waits at the gate of a member that leads no more")
	}
	if err := <-answered; !errors.Is(err, partition.ErrNotLeader) {
		t.Fatalf("who waited at the gate is answered with %v", err)
	}
}

// TestProducersWaitForABacklog: until it is committed, or the leadership ends.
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
	c.away = n
	fill()
	c.until("it leads no more", func() bool { return !n.status().Leads })
	if _, err := n.try(small, nil); !errors.Is(err, partition.ErrNotLeader) {
		t.Fatalf("when the leadership has ended, a batch gives %v", err)
	}
}

// TestADeliveryThatAgedOutIsNotRepeatedByAFollower: whether it has heard of the delivery, or was away
// until only the settlement was left, and whatever a power cut leaves.
func TestADeliveryThatAgedOutIsNotRepeatedByAFollower(t *testing.T) {
	for _, isAway := range []bool{false, true} {
		c := startTrio(t)
		n, f := c.leader, c.followers()[0]
		n.put(rec{"far", at(int(100 * oneDay / time.Millisecond))})
		n.put(rec{"soon", at(1000)})
		c.follow(f)
		if isAway {
			c.away = f
		}
		n.pass(time.Second)
		n.pass(8 * oneDay)
		c.must(n.Retain())
		n.idle()
		c.catchUp()
		c.must(f.CheckpointAll())
		if start := partition.NewProbe(f.part()).Log(progress.Visible).Start(); start != 1 {
			t.Fatalf("away: %v: the follower's log begins at %d", isAway, start)
		}
		c.powerCut(f)
		c.handTo(f)
		f.pass(100 * oneDay)
		f.wantValues("far")
	}
}

// TestMessageIDsAgeOnEveryReplica: one that gets a record late does not take its id for new.
func TestMessageIDsAgeOnEveryReplica(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 1, Configs: map[string]string{"retention.ms": "-1"}})
	n, f := c.leader, c.followers()[0]
	c.away = f
	n.sendKnown(0, "a")
	for range 9 {
		n.pass(oneDay)
		c.must(n.Retain())
		n.idle()
	}
	c.handTo(f)
	f.sendKnown(1, "a")
	c.handTo(n)
	n.sendKnown(-1, "a")
	n.wantValues("a", "a")
}

// TestAMarkerThatComesAgainToANewLeader: the coordinator has not heard the answer of the old one.
func TestAMarkerThatComesAgainToANewLeader(t *testing.T) {
	for _, commit := range []bool{true, false} {
		c := startTrio(t)
		n, f := c.leader, c.followers()[0]
		n.inTxn(n.txn(5, 0, 0, rec{"soon", at(1000)}))
		n.inTxn(n.txn(5, 0, 1, rec{value: "plain"}))
		n.idle()
		marker := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 1, Commit: commit, RaisesEpoch: true}
		_, err := n.part().EndTransaction(marker)
		c.must(errors.Join(err, n.CommitOnce()))
		c.handTo(f)
		if _, err := f.part().EndTransaction(marker); err != nil {
			t.Fatalf("commit: %v: the repeated marker gives %v", commit, err)
		}
		f.inTxn(f.txn(5, 1, 0, rec{value: "second"}))
		f.idle()
		f.end(5, 2, true)
		f.pass(time.Second)
		if commit {
			f.wantCommitted("plain", "second", "soon")
		} else {
			f.wantCommitted("second")
		}
	}
}

// TestAReplicaWithALostLogNeverLeads: the others go on.
func TestAReplicaWithALostLogNeverLeads(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{value: "a"})
	c.catchUp()
	folder := f.folder()
	c.must(f.Manager.Close())
	c.must(f.fs.RemoveAll(folder))
	c.stale = f // Without the metadata leader, the broker cannot begin to rebuild the replica.
	c.must(c.open(f))
	c.until("the leader knows of the loss", func() bool {
		return slices.Equal(n.status().Lost, []group.MemberID{c.memberID(f)})
	})
	c.beginTransfer(f)
	ticks := 0
	c.until("an election would be over", func() bool { ticks++; return ticks > 100 })
	if s := f.status(); s.Leads || s.Condition != group.Damaged {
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

// slowDisk lets the next producer snapshot wait, once it is armed.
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

// TestNoPartitionLeadsBeforeAllCan: a cancel for the first would not find its record in the second, which a
// checkpoint holds up.
func TestNoPartitionLeadsBeforeAllCan(t *testing.T) {
	began, goOn := make(chan struct{}), make(chan struct{})
	disk := slowDisk{isArmed: new(atomic.Bool), wait: func() { close(began); <-goOn }}
	c := startTrioBy(t, 1, TopicSpec{Partitions: 2}, func(o *Options, _ *cluster.Limits) {
		disk.FS = o.FS
		o.FS = disk
	})
	f := c.followers()[0]
	c.leader.sentTo(1, "cancelled", inAMinute, named)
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
	c.handTo(f)
	if err := <-errs; !errors.Is(err, partition.ErrNotLeader) {
		t.Fatalf("a cancel during the take-over gives %v", err)
	}
	c.must(<-errs)
	f.sentTo(0, "", cancel)
	f.pass(2 * time.Minute)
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

// TestANewLeaderPausesNewcomers: the previous leader did not pause the new partition of a paused topic.
func TestANewLeaderPausesNewcomers(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader, c.followers()[0]
	if err := f.part().Pause(t.Context(), false); !errors.Is(err, partition.ErrNotLeader) {
		t.Errorf("an order to a follower gives %v", err)
	}
	c.must(n.part().Pause(t.Context(), true))
	c.addUnpausedPartition()
	c.catchUp()
	c.away = n
	f = c.elect()
	c.catchUp()
	f.sentTo(1, "held", inAMinute)
	f.pass(2 * time.Minute)
	f.wantAll()
	c.must(f.at(1).Pause(t.Context(), false))
	f.idle()
	f.wantAll("held")
}

// TestANewcomersPauseThatWasCut: its schedule has stayed, and is empty.
func TestANewcomersPauseThatWasCut(t *testing.T) {
	c := startTrio(t)
	n := c.leader
	c.must(n.part().Pause(t.Context(), true))
	c.stale = c.followers()[0] // It leads next, and cannot pause a partition that it does not know.
	raftGroupOf(c.followers()[1].Manager).StandAside(true)
	c.addUnpausedPartition()
	c.away = n
	c.must(errors.Join(n.at(1).MakeSchedule(), n.at(1).BeginPause(), n.CommitOnce()))
	c.elect()
	raftGroupOf(c.followers()[1].Manager).StandAside(false)
	if c.catchUp(); n.at(1).Schedule() == nil || n.at(1).IsPaused() {
		t.Fatal("the truncation should leave an empty schedule that is not paused")
	}
	c.handTo(n)
	c.syncMetadata()
	n.sentTo(1, "held", inAMinute)
	n.pass(2 * time.Minute)
	n.wantAll()
}

// TestALeaderThatGoesOfflineMarksNothingMore: the partition forgets whom it had to tell of a name. With its batch
// and without that knowledge, the next leader would deliver the record that was replaced, too.
func TestALeaderThatGoesOfflineMarksNothingMore(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 2})
	n := c.leader
	n.sentTo(0, "old", inAMinute, named)
	broken, ack := n.at(1), n.sendTo(1, "new", inAMinute, named)
	n.node.OnOffline = func(*partition.Partition) { c.carry() } // The group has a turn meanwhile.
	takeOffline(broken)
	if _, err := ack.Result(); err == nil {
		t.Fatal("the batch is acknowledged")
	}
	c.away = n
	heir := c.elect()
	heir.pass(2 * time.Minute)
	heir.wantAll("old")
}

// TestIDsThatOnlyTheIndexKnowsOf: after a start, the producer snapshot of a follower says that its log has none.
// When it deletes that log, it must keep them for the others.
func TestIDsThatOnlyTheIndexKnowsOf(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 1})
	n, f, late := c.leader, c.followers()[0], c.followers()[1]
	c.away = late
	for base := 0; base < 1<<14; base += 1 << 12 { // as many as are saved together
		ids := make([]string, 1<<12)
		for i := range ids {
			ids[i] = fmt.Sprint("m", base+i)
		}
		n.sendKnown(batch.Offset(base), ids...)
	}
	hasAll := func() bool { return f.status().Applied == n.status().Last }
	c.until("it has all", hasAll)
	c.must(f.FlushIndex())
	c.powerCut(f)
	n.put(rec{value: "plain"})
	c.until("it has all again", hasAll)
	c.beginTransfer(f)
	c.until("it leads", func() bool { return f.status().Leads })
	c.leader = f
	_, err := f.part().DeleteRecords(t.Context(), partition.BeforeHighWatermark)
	c.must(err)
	c.handTo(late)
	late.sendKnown(-1, "m7")
	late.wantValues()
}
