package replication

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const year = 365 * day

// startGuarded starts a node that has a boot ID and distrusts forward clock jumps of more than a
// minute.
func startGuarded(t *testing.T) *guardedNode {
	t.Helper()
	n := &guardedNode{node: startNode(t), boot: 1}
	n.reopen()
	return n
}

type guardedNode struct {
	*node
	boot int
}

// reopen stops the node cleanly and starts it again.
func (n *guardedNode) reopen() {
	n.t.Helper()
	if err := n.Manager.Close(); err != nil {
		n.t.Fatal(err)
	}
	n.openGuarded()
}

func (n *guardedNode) openGuarded() {
	n.t.Helper()
	m, err := Open(Options{
		DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, MaxClockJump: time.Minute,
		MaxDowntime: 7 * day, BootID: fmt.Sprint("boot ", n.boot),
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.Manager = m
}

// crash discards unsynced writes and starts the node again.
func (n *guardedNode) crash() {
	n.t.Helper()
	n.fs = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
	n.openGuarded()
}

// stepClock moves the wall clock without any time elapsing.
func (n *guardedNode) stepClock(by time.Duration) { n.clock.Set(n.clock.Now().Add(by)) }

// advance advances the clock by d in four steps, and runs the node until idle after each.
func (n *guardedNode) advance(d time.Duration) {
	n.t.Helper()
	for range 4 {
		n.clock.Advance(d / 4)
		n.idle()
	}
}

// put sends one record with a control header, or a plain record if header is empty. The record's
// timestamp is the server's guarded time.
func (n *guardedNode) put(value, header, text string) *progress.Ack {
	n.t.Helper()
	now := n.ClockState().Server
	builder := batch.NewBuilder(batch.BuilderOptions{
		BaseTimestamp: now, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	})
	f := batch.RecordFields{TimestampMs: now, Value: []byte(value)}
	if header != "" {
		f.Headers = []batch.Header{{Key: header, Value: []byte(text)}}
	}
	if err := builder.Append(f); err != nil {
		n.t.Fatal(err)
	}
	b, err := builder.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	ack := n.append(b)
	n.idle()
	if !ack.IsDone() {
		n.t.Fatalf("%s is not acknowledged", value)
	}
	return ack
}

func (n *guardedNode) delay(value string, d time.Duration) {
	n.t.Helper()
	n.put(value, batch.HeaderScheduleDelay, fmt.Sprint(d.Milliseconds()))
}

func TestAClockThatJumpsAheadDeliversNothing(t *testing.T) {
	n := startGuarded(t)
	n.append(n.batch(-1, -1, rec{"soon", new(30_000)}, rec{"hour", new(3_600_000)}, rec{"day", new(86_400_000)}))
	n.idle()
	n.advance(30 * time.Second)
	n.wantValues("soon")
	right := n.clock.Now()
	n.stepClock(year)
	n.idle()
	n.wantValues("soon")
	jumped := ClockState{
		Now: clock.ToMs(n.clock.Now()), Server: clock.ToMs(right), Offset: year, Jump: year,
		MaxJump: time.Minute,
	}
	if seen := n.Metrics().Clock; seen != jumped || n.ClockState() != jumped {
		t.Fatalf("seen %+v, want %+v", seen, jumped)
	}
	n.delay("now", 0) // The record is acknowledged, but not delivered yet.
	n.clock.Set(right)
	n.idle()
	n.wantValues("soon", "now")
	if s := n.Metrics().Clock; s.Jump != 0 || s.Offset != 0 {
		t.Fatalf("%+v after the clock came back", s)
	}
	n.advance(time.Hour)
	n.wantValues("soon", "now", "hour")
	n.stepClock(year)
	n.idle()
	n.wantValues("soon", "now", "hour")
	for _, want := range []time.Duration{year, 0} {
		if jump := n.AcceptClock(); jump != want {
			t.Fatalf("accepted a jump of %v, want %v", jump, want)
		}
	}
	n.idle()
	n.wantValues("soon", "now", "hour", "day")
	// Accept a jump that has not been detected yet, and then a backward step.
	n.stepClock(2 * time.Hour)
	if jump := n.AcceptClock(); jump != 2*time.Hour || n.ClockState().Jump != 0 {
		t.Fatalf("accepted a jump of %v", jump)
	}
	n.stepClock(-time.Hour)
	if jump := n.AcceptClock(); jump != 0 || n.ClockState().Offset != -time.Hour {
		t.Fatalf("accepted a jump of %v; %+v", jump, n.ClockState())
	}
	n.stepClock(time.Hour)
	if s := n.ClockState(); s.Jump != 0 || s.Offset != 0 {
		t.Fatalf("%+v after the clock returned to the trusted time", s)
	}
}

// TestNoProducerWaitsForAClockThatWasSetBack checks that a due-now record is acknowledged although
// its delivery may be months away.
func TestNoProducerWaitsForAClockThatWasSetBack(t *testing.T) {
	n := startGuarded(t)
	ack := n.append(n.record("at once", "chronos-schedule-delay=0"))
	n.stepClock(-40 * day)
	n.idle()
	if !ack.IsDone() {
		t.Fatal("the record is not acknowledged")
	}
	n.wantValues()
	n.stepClock(40 * day)
	n.idle()
	n.wantValues("at once")
}

// TestUntrustedClockExpiresNothing checks that neither records nor producer state expire while the
// clock is wrong.
func TestUntrustedClockExpiresNothing(t *testing.T) {
	for _, by := range []time.Duration{30 * day, 2 * day, -30 * day} {
		t.Run(by.String(), func(t *testing.T) {
			n := startGuarded(t)
			for i := range 40 {
				n.put(fmt.Sprintf("%02000d", i), "", "")
			}
			once := n.batch(5, 0, rec{value: "once"})
			n.append(once)
			n.idle()
			n.stepClock(by)
			n.idle()
			if err := n.Retain(); err != nil {
				t.Fatal(err)
			}
			// One producer has the correct time, and the other has the server's wrong time.
			back := stamped(t, n.clock.Now().Add(-by), 6, 0, rec{value: "meanwhile"})
			n.append(back)
			n.append(n.batch(7, 0, rec{value: "beside it"}))
			n.idle()
			n.stepClock(-by)
			n.idle()
			if err := n.Retain(); err != nil {
				t.Fatal(err)
			}
			n.append(once) // Both producers retry.
			n.append(back)
			n.idle()
			if got := len(n.values()); got != 43 {
				t.Errorf("consumers see %d records, want 43", got)
			}
		})
	}
}

// TestDelaysUnderUntrustedClock checks that a record that is accepted while the clock is untrusted
// is delivered after its delay, whether the jump is later reverted or accepted.
func TestDelaysUnderUntrustedClock(t *testing.T) {
	for _, c := range []struct {
		name     string
		by       time.Duration // size of the clock step
		accepted bool          // the step is accepted instead of reverted
		again    func(n *guardedNode)
	}{
		{"ahead and back", year, false, func(*guardedNode) {}},
		{"ahead and accepted", year, true, func(*guardedNode) {}},
		{"back and ahead", -year, false, func(*guardedNode) {}},
		{"ahead and accepted, with a start", year, true, (*guardedNode).reopen},
		{"ahead and back, with a crash", year, false, (*guardedNode).crash},
		{"ahead and accepted, with a crash", year, true, (*guardedNode).crash},
		{"back and ahead, with a crash", -year, false, (*guardedNode).crash},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := startGuarded(t)
			n.stepClock(c.by)
			n.idle()
			n.delay("hour", time.Hour)
			n.put("plain", "", "")
			n.put("every two hours", batch.HeaderScheduleEvery, "2h")
			n.delay("three hours", 3*time.Hour)
			c.again(n)
			n.advance(30 * time.Minute)
			if c.accepted {
				n.AcceptClock()
			} else {
				n.stepClock(-c.by)
			}
			n.idle()
			n.wantValues("plain")
			n.advance(29 * time.Minute)
			n.wantValues("plain")
			c.again(n)
			n.advance(time.Minute)
			n.wantValues("plain", "hour")
			n.advance(59 * time.Minute)
			n.wantValues("plain", "hour")
			n.advance(62 * time.Minute) // in one step beyond three hours
			got := n.values()
			if len(got) != 4 || got[2] != "every two hours" && got[3] != "every two hours" {
				t.Errorf("after three hours consumers see %v", got)
			}
		})
	}
}

// TestAStartFarFromTheNewestTime checks that the clock after a reboot is compared with the newest
// time in the data directory.
func TestAStartFarFromTheNewestTime(t *testing.T) {
	for _, c := range []struct {
		downtime time.Duration // downtime according to the wall clock
		trusts   bool
	}{
		{time.Hour, true},
		{6 * day, true},
		{8 * day, false},
		{-30 * time.Second, true},
		{-time.Hour, false},
		{-year, false},
	} {
		t.Run(c.downtime.String(), func(t *testing.T) {
			n := startGuarded(t)
			n.put("old", "", "")
			n.append(n.batch(-1, -1, rec{"tomorrow", new(int(day / time.Millisecond))}))
			n.idle()
			if err := n.Manager.Close(); err != nil {
				t.Fatal(err)
			}
			n.boot++
			right := n.clock.Now()
			n.stepClock(c.downtime)
			n.openGuarded()
			n.idle()
			s := n.ClockState()
			if trusts := s.Jump == 0; trusts != c.trusts || s.AtStart == c.trusts {
				t.Fatalf("%+v", s)
			}
			if c.trusts {
				return
			}
			n.wantValues("old")
			n.reopen() // The clock stays untrusted across a restart and a reboot.
			n.boot++
			n.reopen()
			n.delay("second", time.Second)
			n.advance(time.Minute)
			n.wantValues("old")
			n.clock.Set(right.Add(time.Hour)) // Correct the clock.
			n.idle()
			if s := n.ClockState(); s.Jump != 0 {
				t.Fatalf("%+v after the clock was set right", s)
			}
			n.idle()
			n.wantValues("old", "second")
			n.advance(day)
			n.wantValues("old", "second", "tomorrow")
		})
	}
}

// TestAcceptingAClockThatIsBehind covers an operator who confirms that the newest recorded time was
// wrong.
func TestAcceptingAClockThatIsBehind(t *testing.T) {
	n := startGuarded(t)
	n.put("old", "", "")
	n.boot++
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	n.stepClock(-year)
	n.openGuarded()
	n.delay("minute", time.Minute)
	n.advance(30 * time.Second)
	n.wantValues("old")
	if jump := n.AcceptClock(); jump != -year {
		t.Fatalf("accepted %v", jump)
	}
	n.delay("five seconds", 5*time.Second)
	n.advance(5 * time.Second)
	n.wantValues("old", "five seconds")
	n.advance(25 * time.Second)
	n.wantValues("old", "five seconds", "minute")
}

// TestMissingOrCorruptClockFile checks that the clock is trusted if no usable clock state exists.
func TestMissingOrCorruptClockFile(t *testing.T) {
	n := startGuarded(t)
	for _, spoil := range []func(path string) error{
		n.fs.Remove,
		func(path string) error { return n.fs.WriteFileAtomic(path, []byte("CHCK, and nonsense")) },
	} {
		if err := n.Manager.Close(); err != nil {
			t.Fatal(err)
		}
		if err := spoil("/data/" + clockName); err != nil {
			t.Fatal(err)
		}
		n.stepClock(year)
		n.openGuarded()
		if s := n.ClockState(); s.Jump != 0 {
			t.Fatalf("%+v", s)
		}
	}
}

// TestClockStepExpiresNoMessageID checks that a recent message ID is still deduplicated in every
// partition after a clock step.
func TestClockStepExpiresNoMessageID(t *testing.T) {
	n := startGuarded(t)
	topic, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	n.sendAcked(0, "once", messageID)
	n.stepClock(year)
	n.idle()
	if n.AcceptClock() == 0 {
		t.Fatal("the clock has not jumped")
	}
	n.idle()
	n.sendAcked(0, "again", messageID)
	n.sendAcked(1, "again in another partition", messageID)
	n.wantAll("once")
}

// TestOfflinePartitionPostponesAfterRestart steps the clock while a partition is offline. Its
// records must keep their delays, and the other partition must not postpone twice.
func TestOfflinePartitionPostponesAfterRestart(t *testing.T) {
	n := startGuarded(t)
	topic, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	n.stepClock(year)
	n.idle()
	for i := range int32(2) {
		b := n.txnWithHeaders(5, 0, headers(batch.HeaderScheduleDelay, "1h"))
		b = reissued(b, 0, b.Attributes()&^batch.AttrTransactional)
		if _, err := n.at(i).Append(t.Context(), b, partition.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	n.idle()
	takeOffline(n.at(0))
	if n.AcceptClock() != year {
		t.Fatal("the clock has not jumped")
	}
	n.idle()
	for range 2 {
		n.reopen()
		n.idle()
		n.wantAll()
	}
	n.advance(59 * time.Minute)
	n.wantAll()
	n.advance(time.Minute)
	n.wantAll("5.0", "5.0")
}
