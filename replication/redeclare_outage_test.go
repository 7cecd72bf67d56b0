package replication

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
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

func TestADeclarationMergesTheRecordsThatAnOutageHasLeft(t *testing.T) {
	const rule = "every=1h;count=4"
	p := startProgram(t, 3)
	p.declare(2, rule)
	p.pass(3)
	takeOffline(p.at(2))
	if got := p.declare(0, rule); !strings.Contains(got, "counts its runs from 0") {
		t.Errorf("the warnings are %s", got)
	}
	p.restart()
	p.declare(1, rule)
	p.pass(6)
	p.wantRuns(4)
}
