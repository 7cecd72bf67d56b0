package replication

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// wrongClock is the real clock plus an adjustable offset.
type wrongClock struct {
	clock.Clock
	by atomic.Int64
}

func (c *wrongClock) Now() time.Time {
	now, _ := c.Read()
	return now
}

func (c *wrongClock) Read() (now time.Time, running time.Duration) {
	now, running = c.Clock.Read()
	return now.Round(0).Add(time.Duration(c.by.Load())), running
}

// delayed builds a batch of one record with a delay.
func (n *node) delayed(value string, wait time.Duration) batch.Batch {
	n.t.Helper()
	at := n.ClockState().Server
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: at}.NoProducer())
	err := builder.Append(batch.RecordFields{TimestampMs: at, Value: []byte(value), Headers: []batch.Header{
		{Key: batch.HeaderScheduleDelay, Value: fmt.Append(nil, wait.Milliseconds())},
	}})
	if err != nil {
		n.t.Fatal(err)
	}
	b, err := builder.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return b
}

// TestDelaysWhileTheClockIsSet produces delayed records while the clock of a running node jumps
// ahead, is accepted, steps back and returns. Each record must be delivered once, and not before
// its delay has elapsed. Records from before the first jump are awaited first, because accepting
// the jump would correctly make them due.
func TestDelaysWhileTheClockIsSet(t *testing.T) {
	const wait, count = 50 * time.Millisecond, 120
	c := &wrongClock{Clock: clock.Real()}
	m, err := Open(Options{
		DataDir: "/data", FS: vfs.NewCrash(1), Clock: c, MaxClockJump: 10 * time.Second, BootID: "this",
	})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, Manager: m}
	n.topic, err = m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	var sent [count]time.Time // Due times are rounded to milliseconds.
	seen := map[string]bool{}
	check := func() {
		t.Helper()
		all, now := n.values(), time.Now()
		for _, value := range all {
			var i int
			if _, err := fmt.Sscan(value, &i); err != nil {
				t.Fatal(err)
			}
			if d := now.Sub(sent[i]); !seen[value] && d < wait-time.Millisecond {
				t.Errorf("record %d was delivered after %v", i, d)
			}
			seen[value] = true
		}
		if len(seen) != len(all) {
			t.Fatalf("%d of %d records were delivered twice", len(all)-len(seen), len(all))
		}
	}
	await := func(records int) {
		t.Helper()
		for began := time.Now(); len(seen) < records && time.Since(began) < testenv.Patience; {
			runtime.Gosched()
			check()
		}
		if len(seen) != records {
			t.Fatalf("%d records were delivered, want %d; %+v", len(seen), records, m.ClockState())
		}
	}
	for i := range count {
		switch i {
		case 20:
			await(i)
			c.by.Add(int64(year))
		case 50:
			if jump := m.AcceptClock(); jump < year-time.Minute {
				t.Errorf("accepted a jump of %v", jump)
			}
		case 70:
			c.by.Add(-int64(day))
		case 100:
			c.by.Add(int64(day))
		}
		b := n.delayed(fmt.Sprint(i), wait)
		sent[i] = time.Now()
		ack, err := n.part().Append(context.Background(), b, partition.AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		<-ack.Done()
		check()
	}
	await(count)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestCommitBlockedAcrossClockStepIsPostponed commits a transaction while the clock is untrusted,
// and accepts the clock while the commit waits for an ID lock. The record must keep its full delay.
func TestCommitBlockedAcrossClockStepIsPostponed(t *testing.T) {
	n := startGuarded(t)
	topic, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	n.stepClock(year)
	n.idle()
	n.inTxn(n.txnWithHeaders(5, 0, headers(
		batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1h")))
	n.idle()
	locks, names := partition.NewProbe(n.at(0)).IDLocks(), recordid.Hashes([]string{"reminder-7"})
	if !locks.Lock(t.Context(), 1, names, nil) {
		t.Fatal("the ID is already locked")
	}
	ended := make(chan *progress.Ack)
	go func() {
		ack, err := n.at(0).EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: true})
		if err != nil {
			t.Errorf("marker: %v", err)
		}
		ended <- ack
	}()
	// A partition can share its ID lock until another partition waits for it.
	cancelled, giveUp := context.WithCancel(t.Context())
	giveUp()
	for locks.Lock(cancelled, 1, names, nil) {
		locks.Unlock(names)
		runtime.Gosched()
	}
	if n.AcceptClock() != year {
		t.Fatal("the clock has not jumped")
	}
	locks.Unlock(names)
	ack := <-ended
	n.idle()
	if ack == nil || !ack.IsDone() {
		t.Fatal("the transaction has not ended")
	}
	for _, c := range []struct {
		after     time.Duration
		delivered bool
	}{{0, false}, {59 * time.Minute, false}, {time.Minute, true}} {
		n.advance(c.after)
		if delivered := slices.Contains(n.all(), "5.0"); delivered != c.delivered {
			t.Fatalf("after another %v, delivered = %v", c.after, delivered)
		}
	}
}

// TestClockStepDuringPostponement accepts a jump and sets the clock back. It then steps the clock
// forward at each disk operation of the first postponement. Records scheduled between the steps
// must be postponed too.
func TestClockStepDuringPostponement(t *testing.T) {
	for nth, stepped := 1, true; stepped; nth++ {
		n := startGuarded(t)
		if err := n.Manager.Close(); err != nil {
			t.Fatal(err)
		}
		disk := vfs.NewFaulty(n.fs)
		m, err := Open(Options{
			DataDir: "/data", FS: disk, Clock: n.clock, Manual: true, MaxClockJump: time.Minute, BootID: "boot 1",
		})
		if err != nil {
			t.Fatal(err)
		}
		n.Manager = m
		n.stepClock(year)
		n.delay("first", time.Hour)
		n.guard.Accept()
		n.stepClock(-day)
		n.append(n.delayed("second", time.Hour))
		stepped = false
		disk.Add(vfs.Fault{Nth: nth, Times: 1, Before: func(string) {
			stepped = true
			n.stepClock(day)
			n.ClockState()
		}})
		n.idle()
		disk.Clear()
		if !stepped {
			n.stepClock(day)
			n.idle()
		}
		n.advance(59 * time.Minute)
		if got := n.values(); len(got) > 0 {
			t.Errorf("the clock stepped at operation %d: %q was delivered early", nth, got)
		}
		n.advance(time.Minute)
		n.wantValues("first", "second")
	}
}

// The first topic's postpone commands cannot commit while the journal hangs. The second topic needs
// none.
func TestAStalledPartitionHoldsBackOnlyItsOwnDeliveries(t *testing.T) {
	c, disk := clock.NewManual(time.UnixMilli(1_800_000_000_000)), vfs.NewFaulty(vfs.NewCrash(1))
	core, logs := observer.New(zap.WarnLevel)
	m, err := Open(Options{
		DataDir: "/data", FS: disk, Clock: c, MaxClockJump: time.Minute, BootID: "this", Logger: zap.New(core),
	})
	if err != nil {
		t.Fatal(err)
	}
	hangs, resume := context.WithCancel(t.Context())
	defer func() {
		resume()
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}()
	await := func(what string, cond func() bool) {
		t.Helper()
		for began := time.Now(); !cond(); runtime.Gosched() {
			if time.Since(began) > testenv.Patience {
				t.Fatalf("timed out waiting until %s", what)
			}
		}
	}
	send := func(n *node, value string) {
		ack, err := n.part().Append(t.Context(), n.delayed(value, time.Hour), partition.AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		<-ack.Done()
	}
	create := func(name string) *node {
		n := &node{t: t, Manager: m}
		n.topic, err = m.CreateTopic(TopicSpec{Name: name, Partitions: 1, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		send(n, "before")
		return n
	}
	stalled, other := create("a"), create("b")
	c.Set(c.Now().Add(year))
	send(stalled, "in doubt")
	staged := stalled.part().Replica().Log(progress.Staging)
	end := staged.End()
	disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "/data/journal/*", Before: func(string) { <-hangs.Done() }})
	m.AcceptClock()
	await("the commands are appended", func() bool { return staged.End() > end })
	end = staged.End()
	c.Advance(5 * time.Second)
	await("the wait ends", func() bool { return logs.FilterMessageSnippet("failed and will be retried").Len() > 0 })
	await("the other topic delivers", func() bool { return other.part().LogEnd() == 1 })
	if m.clocks.reconcile() || staged.End() != end || stalled.part().LogEnd() != 0 {
		t.Fatal("the stalled partition counts as done, has repeated its commands, or has delivered")
	}
	resume()
	await("the stalled partition delivers", func() bool {
		m.clocks.notify()
		return stalled.part().HighWatermark() > 0
	})
	stalled.wantValues("before")
	c.Advance(time.Hour)
	await("the delay is over", func() bool {
		m.wakeSchedules()
		return stalled.part().HighWatermark() == 2
	})
}
