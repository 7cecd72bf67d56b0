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

// startGuarded starts a node that does not trust a clock which jumps ahead by more than a minute,
// on a machine whose starts can be told apart.
func startGuarded(t *testing.T) *guardedNode {
	t.Helper()
	n := &guardedNode{node: startNode(t), boot: 1}
	n.again()
	return n
}

type guardedNode struct {
	*node
	boot int
}

// again stops the node and starts it anew.
func (n *guardedNode) again() {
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

// dies loses what was not synced, and starts anew.
func (n *guardedNode) dies() {
	n.t.Helper()
	n.fs = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
	n.openGuarded()
}

// set moves the time of day.
func (n *guardedNode) set(by time.Duration) { n.clock.Set(n.clock.Now().Add(by)) }

// pass lets time pass in steps, as it does.
func (n *guardedNode) pass(d time.Duration) {
	n.t.Helper()
	for range 4 {
		n.clock.Advance(d / 4)
		n.idle()
	}
}

// put sends one record with a control header; without one if that is empty. The producer has the
// right time, whatever the server's clock says.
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
		n.t.Fatalf("the producer of %s waits", value)
	}
	return ack
}

func (n *guardedNode) delay(value string, d time.Duration) {
	n.t.Helper()
	n.put(value, batch.HeaderScheduleDelay, fmt.Sprint(d.Milliseconds()))
}

func TestAClockThatJumpsAheadDeliversNothing(t *testing.T) {
	n := startGuarded(t)
	n.append(n.batch(-1, -1, rec{"soon", at(30_000)}, rec{"hour", at(3_600_000)}, rec{"day", at(86_400_000)}))
	n.idle()
	n.pass(30 * time.Second)
	n.wantValues("soon")
	right := n.clock.Now()
	n.set(year)
	n.idle()
	n.wantValues("soon")
	jumped := ClockState{
		Now: clock.ToMs(n.clock.Now()), Server: clock.ToMs(right), Offset: year, Jump: year,
		MaxJump: time.Minute,
	}
	if seen := n.Metrics().Clock; seen != jumped || n.ClockState() != jumped {
		t.Fatalf("seen %+v, want %+v", seen, jumped)
	}
	n.delay("now", 0) // It is kept, and its producer is not made to wait.
	n.clock.Set(right)
	n.idle()
	n.wantValues("soon", "now")
	if s := n.Metrics().Clock; s.Jump != 0 || s.Offset != 0 {
		t.Fatalf("%+v after the clock came back", s)
	}
	n.pass(time.Hour)
	n.wantValues("soon", "now", "hour")
	n.set(year)
	n.idle()
	n.wantValues("soon", "now", "hour")
	for _, want := range []time.Duration{year, 0} {
		if jump := n.AcceptClock(); jump != want {
			t.Fatalf("accepted a jump of %v, want %v", jump, want)
		}
	}
	n.idle()
	n.wantValues("soon", "now", "hour", "day")
	// An order to accept what was not noticed yet, and one about a clock that was set back.
	n.set(2 * time.Hour)
	if jump := n.AcceptClock(); jump != 2*time.Hour || n.ClockState().Jump != 0 {
		t.Fatalf("accepted a jump of %v", jump)
	}
	n.set(-time.Hour)
	if jump := n.AcceptClock(); jump != 0 || n.ClockState().Offset != -time.Hour {
		t.Fatalf("accepted a jump of %v; %+v", jump, n.ClockState())
	}
	n.set(time.Hour)
	if s := n.ClockState(); s.Jump != 0 || s.Offset != 0 {
		t.Fatalf("%+v: it came again to where it was trusted", s)
	}
}

// TestNoProducerWaitsForAClockThatWasSetBack: what was due at once comes when the clock gets there, which
// may take months.
func TestNoProducerWaitsForAClockThatWasSetBack(t *testing.T) {
	n := startGuarded(t)
	ack := n.append(n.record("at once", "chronos-schedule-delay=0"))
	n.set(-40 * day)
	n.idle()
	if !ack.IsDone() {
		t.Fatal("its producer waits")
	}
	n.wantValues()
	n.set(40 * day)
	n.idle()
	n.wantValues("at once")
}

// TestNothingGoesByADoubtedClock looks at what is old while the clock is wrong.
func TestNothingGoesByADoubtedClock(t *testing.T) {
	for _, by := range []time.Duration{30 * day, 2 * day, -30 * day} {
		t.Run(by.String(), func(t *testing.T) {
			n := startGuarded(t)
			for i := range 40 {
				n.put(fmt.Sprintf("%02000d", i), "", "")
			}
			once := n.batch(5, 0, rec{value: "once"})
			n.append(once)
			n.idle()
			n.set(by)
			n.idle()
			if err := n.Retain(); err != nil {
				t.Fatal(err)
			}
			// One producer has the right time, and one that of the server's machine.
			back := stamped(t, n.clock.Now().Add(-by), 6, 0, rec{value: "meanwhile"})
			n.append(back)
			n.append(n.batch(7, 0, rec{value: "beside it"}))
			n.idle()
			n.set(-by)
			n.idle()
			if err := n.Retain(); err != nil {
				t.Fatal(err)
			}
			n.append(once) // The answers to the first were lost.
			n.append(back)
			n.idle()
			if got := len(n.values()); got != 43 {
				t.Errorf("consumers see %d records, want 43", got)
			}
		})
	}
}

// TestWhatIsAcceptedInDoubtComesInTime: what was accepted with a delay comes after it, whether the
// clock comes back or was right.
func TestWhatIsAcceptedInDoubtComesInTime(t *testing.T) {
	for _, c := range []struct {
		name     string
		by       time.Duration // the clock is set ahead, or back
		accepted bool          // and accepted, or it comes back
		again    func(n *guardedNode)
	}{
		{"ahead and back", year, false, func(*guardedNode) {}},
		{"ahead and accepted", year, true, func(*guardedNode) {}},
		{"back and ahead", -year, false, func(*guardedNode) {}},
		{"ahead and accepted, with a start", year, true, (*guardedNode).again},
		{"ahead and back, with a crash", year, false, (*guardedNode).dies},
		{"ahead and accepted, with a crash", year, true, (*guardedNode).dies},
		{"back and ahead, with a crash", -year, false, (*guardedNode).dies},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := startGuarded(t)
			n.set(c.by)
			n.idle()
			n.delay("hour", time.Hour)
			n.put("plain", "", "")
			n.put("every two hours", batch.HeaderScheduleEvery, "2h")
			n.delay("three hours", 3*time.Hour)
			c.again(n)
			n.pass(30 * time.Minute)
			if c.accepted {
				n.AcceptClock()
			} else {
				n.set(-c.by)
			}
			n.idle()
			n.wantValues("plain")
			n.pass(29 * time.Minute)
			n.wantValues("plain")
			c.again(n)
			n.pass(time.Minute)
			n.wantValues("plain", "hour")
			n.pass(59 * time.Minute)
			n.wantValues("plain", "hour")
			n.pass(62 * time.Minute) // in one step beyond three hours
			got := n.values()
			if len(got) != 4 || got[2] != "every two hours" && got[3] != "every two hours" {
				t.Errorf("after three hours consumers see %v", got)
			}
		})
	}
}

// TestAStartFarFromTheNewestTime: what a machine's clock says after a start is compared with the
// newest time in the data directory.
func TestAStartFarFromTheNewestTime(t *testing.T) {
	for _, c := range []struct {
		rest   time.Duration // how long the machine was off, by its clock
		trusts bool
	}{
		{time.Hour, true},
		{6 * day, true},
		{8 * day, false},
		{-30 * time.Second, true},
		{-time.Hour, false},
		{-year, false},
	} {
		t.Run(c.rest.String(), func(t *testing.T) {
			n := startGuarded(t)
			n.put("old", "", "")
			n.append(n.batch(-1, -1, rec{"tomorrow", at(int(day / time.Millisecond))}))
			n.idle()
			if err := n.Manager.Close(); err != nil {
				t.Fatal(err)
			}
			n.boot++
			right := n.clock.Now()
			n.set(c.rest)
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
			n.again() // The doubt outlives a start of the process, and of the machine.
			n.boot++
			n.again()
			n.delay("second", time.Second)
			n.pass(time.Minute)
			n.wantValues("old")
			n.clock.Set(right.Add(time.Hour)) // The clock is set right.
			n.idle()
			if s := n.ClockState(); s.Jump != 0 {
				t.Fatalf("%+v after the clock was set right", s)
			}
			n.idle()
			n.wantValues("old", "second")
			n.pass(day)
			n.wantValues("old", "second", "tomorrow")
		})
	}
}

// TestAcceptingAClockThatIsBehind: the operator says that the newest recorded time was wrong.
func TestAcceptingAClockThatIsBehind(t *testing.T) {
	n := startGuarded(t)
	n.put("old", "", "")
	n.boot++
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	n.set(-year)
	n.openGuarded()
	n.delay("minute", time.Minute)
	n.pass(30 * time.Second)
	n.wantValues("old")
	if jump := n.AcceptClock(); jump != -year {
		t.Fatalf("accepted %v", jump)
	}
	n.delay("five seconds", 5*time.Second)
	n.pass(5 * time.Second)
	n.wantValues("old", "five seconds")
	n.pass(25 * time.Second)
	n.wantValues("old", "five seconds", "minute")
}

// TestADirectoryWithoutAClock is as one of an earlier version: nothing is known, so the clock is
// trusted. So it is after damage.
func TestADirectoryWithoutAClock(t *testing.T) {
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
		n.set(year)
		n.openGuarded()
		if s := n.ClockState(); s.Jump != 0 {
			t.Fatalf("%+v", s)
		}
	}
}

// TestAStepEndsNoMessageIDOfAnotherPartition: what was sent a moment ago is no older for a clock that
// has stepped since, whichever partition it comes again in.
func TestAStepEndsNoMessageIDOfAnotherPartition(t *testing.T) {
	n := startGuarded(t)
	topic, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	n.sentTo(0, "once", known)
	n.set(year)
	n.idle()
	if n.AcceptClock() == 0 {
		t.Fatal("the clock has not jumped")
	}
	n.idle()
	n.sentTo(0, "again", known)
	n.sentTo(1, "again in another partition", known)
	n.wantAll("once")
}

// TestAPartitionThatComesBackPutsOff: one is out of service while the clock steps. What it has taken in
// before comes after its delay all the same, and nothing is put off twice elsewhere.
func TestAPartitionThatComesBackPutsOff(t *testing.T) {
	n := startGuarded(t)
	topic, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	n.set(year)
	n.idle()
	for i := range int32(2) {
		b := n.headed(5, 0, headers(batch.HeaderScheduleDelay, "1h"))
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
		n.again()
		n.idle()
		n.wantAll()
	}
	n.pass(59 * time.Minute)
	n.wantAll()
	n.pass(time.Minute)
	n.wantAll("5.0", "5.0")
}
