package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// wantEnded declares a record again, before and after a rebuild of the index.
func (p *program) wantEnded(rule string, runs int) {
	p.t.Helper()
	for range 2 {
		if err := p.CheckIndex("/scratch-" + p.clock.Now().Format("1504")); err != nil {
			p.t.Fatal(err)
		}
		if got := p.declare(0, rule); !strings.Contains(got, partition.OverWarning) {
			p.t.Errorf("the warnings are %s", got)
		}
		p.advance(time.Minute)
		p.wantRuns(runs)
		p.loseIndex()
		p.open()
	}
}

func TestARecordThatAResumeSkipsPastItsEndStaysEnded(t *testing.T) {
	const rule = "every=1h;ts=+1h;until=+2h50m"
	p := startProgram(t, 1)
	pauseTopic := func(pause bool) {
		if err := p.PauseTopic(t.Context(), p.topic.Name, pause); err != nil {
			t.Fatal(err)
		}
	}
	p.declare(0, rule)
	p.pass(1)
	pauseTopic(true)
	p.steer(pending.PauseRecord)
	p.advance(70 * time.Minute)
	p.steer(pending.ResumeRecord)
	pauseTopic(false)
	p.wantEnded(rule, 1)
}

func TestARecordThatARestoreSkipsPastItsEndStaysEnded(t *testing.T) {
	// The backup may have the first delivery without the command that follows it.
	for _, c := range []struct {
		rule       string
		hasCommand bool
	}{
		{"every=1h;ts=+1h;until=+2h50m", true},
		{"every=1h;ts=+1h;until=+2h50m", false},
		{"every=1h;count=1", false},
	} {
		p := startProgram(t, 1)
		p.declare(0, c.rule)
		p.clock.Advance(time.Hour)
		if _, err := p.DeliverOnce(); err != nil {
			t.Fatal(err)
		}
		if c.hasCommand {
			p.idle()
		}
		p.restoreAfter(70 * time.Minute)
		if _, err := p.FinishRestore(t.Context(), p.wantOverdue("[{"+p.topic.Name+" 0 1}]")); err != nil {
			t.Fatal(err)
		}
		p.wantEnded(c.rule, 1)
	}
}

// alone runs send as version 0.6.0 did during an outage: a partition sees none of the others.
func (p *program) alone(index int32, send func()) {
	siblings, parts := partition.NewProbe(p.at(index)).Siblings(), p.partitionsInAnyState()
	siblings.Set([]*partition.Partition{p.at(index)})
	send()
	siblings.Set(parts)
}

func (p *program) partitionsInAnyState() (all []*partition.Partition) {
	for _, s := range p.mu.slots[p.topic.ID] {
		all = append(all, s.partition)
	}
	return all
}

// declareUnmerged stores a declaration with the mark that version 0.6.0 gave it during an outage.
func (p *program) declareUnmerged(index int32, declare func()) {
	p.t.Helper()
	p.alone(index, declare)
	mark := staging.Annotation{Kind: staging.AnnotateUnmerged, ID: "reminder-7"}
	p.noError(partition.NewProbe(p.at(index)).Annotate(mark))
	p.idle()
}

func TestADeclarationMergesTheRecordsThatAnOutageHasLeft(t *testing.T) {
	const rule = "every=1h;count=4"
	p := startProgram(t, 3)
	p.declare(2, rule)
	p.pass(3)
	takeOffline(p.at(2))
	p.alone(0, func() { p.declare(0, rule) }) // The mark is lost, as in a crash just after the append.
	p.restart()
	p.declare(1, rule)
	p.pass(6)
	p.wantRuns(4)
}

// Each record has had three runs when its partition goes offline.
func TestTheReturnOfAPartitionMergesItsRecords(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		before, during string
		outage, runs   int // hours, and the runs until six hours after it
	}{
		{"every=1h;count=4", "every=1h;count=4", 0, 4},
		{"every=1h;count=3", "every=1h;count=3", 0, 3},
		{"every=1h;count=3", "every=1h;count=5", 0, 5},
		{"every=1h;count=4", "every=2h;count=2", 0, 3},
		{"every=1h;count=4", "every=1h;count=4;delay=1h", 0, 4},
		{"every=1h;count=3", "every=1h;count=3;ts=+4h", 2, 5},
		{"every=1h", "every=1h", 0, 9},
		{"cron=0 * * * *", "every=2h", 0, 6},
	} {
		for _, way := range []string{"plain", "transaction", "rebuild"} {
			t.Run(fmt.Sprint(c, way), func(t *testing.T) {
				p := startProgram(t, 3)
				p.declare(2, c.before)
				p.pass(3)
				takeOffline(p.at(2))
				if way == "transaction" {
					p.declareUnmerged(0, func() { p.declareInTxn(c.during) })
				} else {
					p.declareUnmerged(0, func() { p.declare(0, c.during) })
				}
				p.advance(time.Minute) // A check finds the partition still offline.
				p.pass(c.outage)
				if way == "rebuild" {
					p.loseIndex()
					p.open()
				} else {
					p.restart()
				}
				p.idle()
				p.pass(6)
				p.wantRuns(c.runs)
			})
		}
	}
}

// The marked record's partition goes offline too, and misses the successor.
func TestAMergeUndoesNoLaterOperation(t *testing.T) {
	for _, c := range []struct {
		successor   string
		after       time.Duration
		staysBeside bool // the server cannot tell that the successor is newer
	}{
		{"every=24h", time.Hour, false},
		{"every=24h", 0, true},
		{"delay=24h", time.Hour, true},
	} {
		for _, order := range [][2]int32{{0, 1}, {1, 0}} {
			p := startProgram(t, 3)
			takeOffline(p.at(2))
			p.declareUnmerged(order[0], func() { p.declare(order[0], "every=100h") })
			takeOffline(p.at(order[0]))
			p.advance(c.after)
			send := func() { p.sendAcked(order[1], "successor", p.headers(c.successor)...) }
			if strings.HasPrefix(c.successor, "every") {
				p.declareUnmerged(order[1], send)
			} else {
				p.alone(order[1], send)
			}
			p.restart()
			p.idle()
			p.advance(time.Minute)
			p.advance(time.Minute)
			left := p.list(pending.Filter{Topic: p.topic.Name, Partition: -1}, 10)
			if (len(left) == 2) != c.staysBeside {
				t.Errorf("%v: %d records are pending", c, len(left))
			}
			p.advance(24 * time.Hour)
			p.wantAll("successor")
		}
	}
}

func TestTheMarkOfANewRecordEndsWithTheOutage(t *testing.T) {
	p := startProgram(t, 2)
	takeOffline(p.at(1))
	p.declareUnmerged(0, func() { p.declare(0, "every=1h;count=4") })
	p.pass(2)
	if n := p.at(0).HighWatermark(); n != 2 {
		t.Errorf("the record has had %d runs, want 2", n)
	}
	p.restart()
	p.pass(4)
	p.wantRuns(4)
	if ids, err := p.at(0).Schedule().Unmerged(t.Context(), []string{"reminder-7"}); len(ids) > 0 || err != nil {
		t.Errorf("the marks are %q, %v", ids, err)
	}
}
