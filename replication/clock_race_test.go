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

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// wrongClock is the machine's clock, set ahead or back.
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

// TestDelaysWhileTheClockIsSet has a producer send records with a delay while the clock of a running
// node jumps ahead, is accepted, set back, and comes ahead again. Each record comes once, and not
// before its delay is over: what was sent before a jump is awaited first, as it means the time of day.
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
	if n.topic, err = m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false); err != nil {
		t.Fatal(err)
	}
	var sent [count]time.Time // A due time has whole milliseconds.
	seen := map[string]bool{}
	look := func() {
		t.Helper()
		all, now := n.values(), time.Now()
		for _, value := range all {
			var i int
			if _, err := fmt.Sscan(value, &i); err != nil {
				t.Fatal(err)
			}
			if d := now.Sub(sent[i]); !seen[value] && d < wait-time.Millisecond {
				t.Errorf("record %d came after %v", i, d)
			}
			seen[value] = true
		}
		if len(seen) != len(all) {
			t.Fatalf("%d of %d records came twice", len(all)-len(seen), len(all))
		}
	}
	await := func(records int) {
		t.Helper()
		for began := time.Now(); len(seen) < records && time.Since(began) < time.Minute; {
			runtime.Gosched()
			look()
		}
		if len(seen) != records {
			t.Fatalf("%d records came, want %d; %+v", len(seen), records, m.ClockState())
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
		look()
	}
	await(count)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestAReleaseThatWaitsOverAStepPutsOff: a transaction that commits while the clock is in doubt waits
// for a name, and the clock is accepted meanwhile. Its delay goes on from there.
func TestAReleaseThatWaitsOverAStepPutsOff(t *testing.T) {
	n := startGuarded(t)
	topic, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	n.set(year)
	n.idle()
	n.inTxn(n.headed(5, 0, headers(
		batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1h")))
	n.idle()
	locks, names := partition.NewProbe(n.at(0)).NameLocks(), []names.Name{{Kind: names.ScheduleID, ID: "reminder-7"}}
	if !locks.Lock(t.Context(), 1, names, nil) {
		t.Fatal("the name is not free")
	}
	ended := make(chan *progress.Ack)
	go func() {
		ack, err := n.at(0).EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: true})
		if err != nil {
			t.Errorf("marker: %v", err)
		}
		ended <- ack
	}()
	// A name is shared within its partition until another one waits for it.
	impatient, giveUp := context.WithCancel(t.Context())
	giveUp()
	for locks.Lock(impatient, 1, names, nil) {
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
		after time.Duration
		came  bool
	}{{0, false}, {59 * time.Minute, false}, {time.Minute, true}} {
		n.pass(c.after)
		if came := slices.Contains(n.all(), "5.0"); came != c.came {
			t.Fatalf("after %v more, the record has come: %v", c.after, came)
		}
	}
}

// TestAStepWhileDelaysArePutOff accepts a clock that has jumped, sets it back, and has it come ahead again
// at each operation on the disk by which delays are put off for the first step: those that were given in
// between are put off, too.
func TestAStepWhileDelaysArePutOff(t *testing.T) {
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
		n.set(year)
		n.delay("first", time.Hour)
		n.guard.Accept()
		n.set(-day)
		n.append(n.delayed("second", time.Hour))
		stepped = false
		disk.Add(vfs.Fault{Nth: nth, Times: 1, Before: func(string) {
			stepped = true
			n.set(day)
			n.ClockState()
		}})
		n.idle()
		disk.Clear()
		if !stepped {
			n.set(day)
			n.idle()
		}
		n.pass(59 * time.Minute)
		if got := n.values(); len(got) > 0 {
			t.Errorf("the clock stepped at operation %d: %q came early", nth, got)
		}
		n.pass(time.Minute)
		n.wantValues("first", "second")
	}
}

// The commands of the first topic are not committed while the journal hangs. The second topic needs none.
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
	await := func(what string, isSo func() bool) {
		t.Helper()
		for began := time.Now(); !isSo(); runtime.Gosched() {
			if time.Since(began) > 20*time.Second {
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
		if n.topic, err = m.CreateTopic(TopicSpec{Name: name, Partitions: 1, ReplicationFactor: -1}, false); err != nil {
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
	await("the wait ends", func() bool { return logs.FilterMessageSnippet("was put off").Len() > 0 })
	await("the other topic delivers", func() bool { return other.part().LogEnd() == 1 })
	if m.clocks.tend() || staged.End() != end || stalled.part().LogEnd() != 0 {
		t.Fatal("the stalled partition counts as done, has repeated its commands, or has delivered")
	}
	resume()
	await("the stalled partition delivers", func() bool {
		m.clocks.nudge()
		return stalled.part().HighWatermark() > 0
	})
	stalled.wantValues("before")
	c.Advance(time.Hour)
	await("the delay is over", func() bool {
		m.wakeSchedules()
		return stalled.part().HighWatermark() == 2
	})
}
