package replication

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// tightLimits make any lag long, and let a schedule rest after each step.
var tightLimits = timer.Limits{
	Entries: 1024, AheadBytes: 4096, FlightBytes: 1 << 20, Unapplied: 16, SortBytes: 4096, LeadMs: 120, BusySteps: 1,
}

func startTightTrio(t *testing.T) *trio {
	return startTrioBy(t, 1, TopicSpec{Partitions: 1},
		func(o *Options, _ *cluster.Limits) { o.ScheduleLimits = tightLimits })
}

func TestASlowFollowerDelaysOnlyItsTopic(t *testing.T) {
	c := startTightTrio(t)
	n, slow, quick := c.leader, c.followers()[0], c.followers()[1]
	delay := n.broker.Member(trioGroup).ProducerDelay
	n.put(slices.Repeat([]rec{{"x", new(60_000)}}, 100)...)
	c.stepFollower(quick)
	c.until("the leader delays producers", func() bool { return delay("t") == timer.RecordDelayMax })
	if d := delay("other"); d != 0 {
		t.Errorf("another topic has the delay %v", d)
	}
	c.isolated = slow
	c.until("a follower that is gone delays nobody", func() bool { return delay("t") == 0 })
	c.catchUp()
	c.until("the delay returns with the follower", func() bool { return delay("t") > 0 })
	c.stepFollower(slow)
	c.until("the delay ends with the lag", func() bool { return delay("t") == 0 })
}

func TestASlowFollowerKeepsTheDeliveriesThatItHasNotRead(t *testing.T) {
	c := startTightTrio(t)
	n, f := c.leader, c.followers()[0]
	n.put(rec{"x", new(100)})
	n.advance(time.Second)
	n.deleteBelow(partition.BeforeHighWatermark, 1)
	c.catchUp()
	local := f.partitions()[0].Replica().Log(0)
	c.must(f.CheckpointAll())
	if local.Start() != 0 {
		t.Error("the follower has deleted a delivery that its index lacks")
	}
	c.stepFollower(f)
	c.must(f.Retain())
	if local.Start() != 1 {
		t.Error("the follower keeps a delivery that its index has")
	}
}

func TestASlowFollowerLeadsBeforeItHasCaughtUp(t *testing.T) {
	for _, isPaused := range []bool{false, true} {
		c := startTightTrio(t)
		n, f := c.leader, c.followers()[0]
		n.put(rec{"delivered", new(100)}, rec{"unheard", new(2000)})
		n.sendAcked(0, "cancelled", "chronos-schedule-delay=2s", "chronos-schedule-id=x")
		n.advance(time.Second)
		if isPaused {
			_, err := n.part().Command(t.Context(), []staging.Command{{Op: staging.OpPause}})
			c.must(err)
		}
		c.transferTo(f)
		if s := f.part().Schedule(); s.IsRecovering() == isPaused || s.IsPaused() != isPaused {
			t.Fatalf("with a pause: %v; the new leader is recovering: %v, and paused: %v", isPaused, s.IsRecovering(), s.IsPaused())
		}
		f.sendAcked(0, "", "chronos-schedule-cancel=x")
		f.advance(time.Second)
		if isPaused {
			f.wantValues("delivered")
		} else {
			f.wantValues("delivered", "unheard")
		}
	}
}

func TestACancellationMakesRoomDuringARest(t *testing.T) {
	spec := TopicSpec{Partitions: 1, Configs: map[string]string{metadata.ConfigScheduleMaxPending: "1"}}
	n := startTrioBy(t, 1, spec, func(o *Options, _ *cluster.Limits) { o.ScheduleLimits = tightLimits }).leader
	for _, id := range []string{"a", "b", "c"} {
		n.sendAcked(0, id, "chronos-schedule-delay=1h", "chronos-schedule-id="+id)
		n.idle()
		n.sendAcked(0, "", "chronos-schedule-cancel="+id)
		n.idle()
	}
}

// One follower cannot write the files of its index, which stands still once its memtables are full.
func TestRunningFollowerWithAStuckIndex(t *testing.T) {
	seeds.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	var disks []*vfs.Faulty
	c := &runningTrio{t: t, ctx: ctx, adjust: func(o *Options) {
		disks = append(disks, vfs.NewFaulty(o.FS))
		o.FS = disks[len(disks)-1]
	}}
	for i := range c.disks {
		c.disks[i] = vfs.NewCrash(1)
		defer c.close(i)
		c.open(i)
	}
	_, err := c.managers[0].Load().CreateTopic(inTrioGroup(TopicSpec{Partitions: 2}), false)
	for i := range c.brokers {
		err = errors.Join(err, c.brokers[i].Load().Sync(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	send := func(index int32, recs ...rec) {
		if err := c.send(index, stamped(t, time.Now(), -1, -1, recs...)); err != nil {
			t.Fatal(err)
		}
	}
	delay := func() time.Duration {
		_, m := c.leader()
		return m.broker.Member(trioGroup).ProducerDelay("t")
	}
	thousand := slices.Repeat([]rec{{"x", new(3_600_000)}}, 1000)
	send(0, thousand...)
	leader, _ := c.leader()
	slow, stuck := (leader+1)%3, make(chan struct{})
	release := sync.OnceFunc(func() { close(stuck) })
	defer release()
	disks[slow].Add(vfs.Fault{
		Op: vfs.OpAny, If: func(path string) bool { return strings.HasSuffix(path, ".sst") }, Before: func(string) { <-stuck },
	})
	for delay() < timer.RecordDelayMax/2 {
		send(0, thousand...)
	}
	began := time.Now()
	var producers sync.WaitGroup
	for range 8 { // Each would wait for an eighth of the time if they did not share one rate.
		producers.Go(func() { send(1, thousand...) })
	}
	producers.Wait()
	if time.Since(began) < 4000*timer.RecordDelayMax/2 {
		t.Errorf("8,000 records were accepted after %v", time.Since(began))
	}
	for release(); delay() > 0; {
		send(1, rec{value: "plain"})
	}
}
