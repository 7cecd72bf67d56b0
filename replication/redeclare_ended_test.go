package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// program declares a recurring record with one schedule ID, as an application does at each start.
type program struct {
	*node
	began    time.Time
	sequence batch.Sequence
}

func startProgram(t *testing.T, partitions int32) *program {
	t.Helper()
	n := startWide(t, partitions)
	n.advance(n.clock.Now().Truncate(time.Hour).Add(time.Hour + time.Minute).Sub(n.clock.Now()))
	return &program{node: n, began: n.clock.Now()}
}

// headers spells out a rule such as "every=1h;until=+3h", whose times count from the start.
func (p *program) headers(rule string) []string {
	all := []string{scheduleID}
	for option := range strings.SplitSeq(rule, ";") {
		if name, after, ok := strings.Cut(option, "=+"); ok {
			d, _ := time.ParseDuration(after)
			option = fmt.Sprint(name, "=", p.began.Add(d).UnixMilli())
		}
		all = append(all, "chronos-schedule-"+option)
	}
	return all
}

// declare returns the warnings.
func (p *program) declare(index int32, rule string) string {
	p.t.Helper()
	return fmt.Sprint(p.sendAcked(index, "pay", p.headers(rule)...).Warnings)
}

func (p *program) declareInTxn(rule string) {
	p.t.Helper()
	p.stageInTxn(0, p.sequence, strings.Split(strings.ReplaceAll(strings.Join(p.headers(rule), ";"), "=", ";"), ";")...)
	p.sequence++
	p.commitIn(0)
	p.idle()
}

func (p *program) pass(hours int) {
	p.t.Helper()
	for range hours {
		p.advance(time.Hour)
	}
}

func (p *program) wantRuns(want int) {
	p.t.Helper()
	runs := slices.DeleteFunc(p.all(), func(value string) bool { return len(value) > 100 }) // See cleanAll.
	if len(runs) != want {
		p.t.Fatalf("the record has had %d runs, want %d", len(runs), want)
	}
}

func (p *program) cleanAndLoseIndex() {
	p.t.Helper()
	p.cleanAll(noGroup)
	if err := p.CheckIndex(fmt.Sprint("/scratch", p.clock.Now().Unix())); err != nil {
		p.t.Fatal(err)
	}
	p.loseIndex()
	p.open()
}

func TestARepeatedDeclarationAddsNoRunAfterTheEnd(t *testing.T) {
	for _, rule := range []string{
		"every=1h;count=3", "every=1h;ts=+1h;count=3", "cron=0 * * * *;count=3",
		"every=1h;ts=+1h;until=+3h30m", "cron=0 * * * *;until=+3h30m", "every=1h;until=+3h30m",
	} {
		t.Run(rule, func(t *testing.T) {
			p := startProgram(t, 3)
			p.declare(1, rule)
			p.pass(3)
			for i, upheaval := range []func(){func() {}, p.restart, p.cleanAndLoseIndex, p.cleanAndLoseIndex} {
				upheaval()
				if got := p.declare(int32(i%3), rule); !strings.Contains(got, partition.OverWarning) {
					t.Errorf("start %d has the warnings %s", i, got)
				}
				p.pass(1)
				if i == 2 {
					p.declareInTxn(rule)
				}
			}
			p.pass(1)
			p.wantRuns(3)
		})
	}
}

// Each record has had three runs when it is edited.
func TestAnEditCountsTheRunsOfItsSeries(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		before, after string
		more          int
	}{
		{"every=1h;count=3", "every=1h;count=5", 2},
		{"every=1h;count=3", "every=1h;count=2", 0},
		{"every=1h;count=3", "every=2h;count=3", 0},
		{"every=1h;count=3", "every=1h;count=3;until=+99h", 0},
		{"every=1h;count=3", "every=2h;count=2", 0},
		{"every=1h;count=3", "every=2h;count=4", 1},
		{"every=1h;count=3", "every=1h;count=3;delay=0", 0},
		{"every=1h;until=+3h30m", "every=1h;ts=+3h15m;until=+3h30m", 0},
		{"every=1h;count=3", "every=1h;count=3;ts=+5h", 0},
		{"every=1h;ts=+1h;count=3", "every=1h;ts=+1h;count=4", 1},
		{"every=1h;ts=+1h;until=+3h30m", "every=1h;ts=+1h;until=+5h30m", 2},
		{"cron=0 * * * *;count=3", "cron=0 * * * *;count=4", 1},

		// These records are still pending.
		{"every=1h;count=5", "every=1h;count=2", 0},
		{"every=1h;count=5", "every=2h;count=5", 2},
		{"every=1h;count=5", "every=2h;count=2", 0},
		{"every=1h;count=5", "every=1h;ts=+5h;count=5", 2},
		{"every=1h;count=5", "cron=0 * * * *;count=4", 1},
		{"cron=0 * * * *", "cron=30 * * * *;until=+1h", 0},
		{"every=1h", "every=3h;ts=+2h;until=+2h", 0},
	} {
		for _, isInTxn := range []bool{false, true} {
			t.Run(fmt.Sprint(c, isInTxn), func(t *testing.T) {
				p := startProgram(t, 2)
				p.declare(1, c.before)
				p.pass(3)
				for range 2 {
					if isInTxn {
						p.declareInTxn(c.after)
					} else {
						p.declare(0, c.after)
					}
					p.pass(6)
					p.wantRuns(3 + c.more)
				}
			})
		}
	}
}

func TestAHigherCountWithoutTimeForARunIsAccepted(t *testing.T) {
	p := startProgram(t, 1)
	p.declare(0, "every=1h;count=1")
	p.pass(1)
	if got := p.declare(0, "every=1h;count=5;until=+1h30m"); !strings.Contains(got, partition.OverWarning) {
		t.Errorf("the warnings are %s", got)
	}
}

func TestALoweredCountKeepsTheRunsForARollback(t *testing.T) {
	p := startProgram(t, 2)
	p.declare(0, "every=1h;count=5")
	p.pass(3)
	if got := p.declare(1, "every=1h;count=2"); !strings.Contains(got, partition.EndsWarning) {
		t.Errorf("the warnings are %s", got)
	}
	p.cleanAndLoseIndex()
	p.declare(0, "every=1h;count=5")
	p.pass(5)
	p.wantRuns(5)
}

func TestACancellationLetsAnEndedRecordStartAfresh(t *testing.T) {
	byOperator := func(o pending.IDCancellation) func(*program) {
		return func(p *program) {
			o.Topic = p.topic.Name
			if _, err := p.CancelID(p.t.Context(), o); err != nil {
				p.t.Fatal(err)
			}
		}
	}
	for name, cancels := range map[string]func(*program){
		"here":      func(p *program) { p.sendAcked(1, "", cancel) },
		"elsewhere": func(p *program) { p.sendAcked(0, "", cancel) },
		"operator":  byOperator(pending.IDCancellation{ID: []byte("reminder-7"), Partition: 1}),
		"prefix":    byOperator(pending.IDCancellation{ID: []byte("remind"), IsPrefix: true}),
	} {
		t.Run(name, func(t *testing.T) {
			p := startProgram(t, 2)
			p.declare(1, "every=1h;count=1")
			p.pass(1)
			p.cleanAll(noGroup)
			cancels(p)
			p.loseIndex()
			p.open()
			if got := p.declare(0, "every=1h;count=1"); got != "[]" {
				t.Errorf("the warnings are %s", got)
			}
			p.pass(1)
			p.wantRuns(2)
		})
	}
}

func TestEachDeclarationRenewsTheMemory(t *testing.T) {
	const rule = "every=1h;count=1"
	p := startProgram(t, 1)
	p.declare(0, rule)
	p.pass(1)
	for range 3 {
		p.advance(staging.EndedKeptFor)
		p.cleanAll(noGroup)
		p.declare(0, rule)
		p.pass(1)
		p.wantRuns(1)
		p.declare(0, rule)
	}
	p.advance(staging.EndedKeptFor + time.Second)
	if found, err := p.FindEnded(t.Context(), p.topic.Name, "reminder-7"); found != nil || err != nil {
		t.Errorf("the memory depends on a cleaning: %+v, %v", found, err)
	}
	p.cleanAll(noGroup)
	if n := p.part().Schedule().Applied().Ended; n != 0 {
		t.Errorf("the index keeps %d ended records", n)
	}
}

func TestAnEndInThePastNeedsNoMemory(t *testing.T) {
	for _, rule := range []string{"every=1h;ts=+1h;until=+2h", "every=1h;until=+2h", "cron=0 * * * *;until=+2h"} {
		p := startProgram(t, 1)
		p.pass(3)
		if got := p.declare(0, rule); !strings.Contains(got, partition.OverWarning) {
			t.Errorf("%s has the warnings %s", rule, got)
		}
		p.declareInTxn(rule)
		p.pass(2)
		p.wantRuns(0)
	}
}

func TestADeclarationDuringTheLastRunAddsNone(t *testing.T) {
	for rule, want := range map[string]int{"every=1h;count=1": 1, "every=1h;count=2": 2} {
		for steps := range 3 {
			p := startProgram(t, 2)
			p.declare(0, "every=1h;count=1")
			p.clock.Advance(time.Hour)
			_, err := p.DeliverOnce()
			for range steps {
				err = errors.Join(err, p.CommitOnce())
				_, stepErr := p.DeliverOnce()
				err = errors.Join(err, stepErr)
			}
			if err != nil {
				t.Fatal(err)
			}
			p.declare(1, rule)
			p.pass(3)
			p.wantRuns(want)
		}
	}
}

// declareTogether sends several rules in one batch. Each has a message ID, unless that is empty.
func (p *program) declareTogether(rulesAndIDs ...string) {
	p.t.Helper()
	now := clock.ToMs(p.clock.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	var err error
	for pair := range slices.Chunk(rulesAndIDs, 2) {
		all := strings.Split(strings.ReplaceAll(strings.Join(p.headers(pair[0]), ";"), "=", ";"), ";")
		if pair[1] != "" {
			all = append(all, "chronos-message-id", pair[1])
		}
		err = errors.Join(err, b.Append(batch.RecordFields{TimestampMs: now, Headers: headers(all...)}))
	}
	raw, buildErr := b.Build(nil)
	_, appendErr := p.part().Append(p.t.Context(), raw, partition.AppendOptions{})
	if err := errors.Join(err, buildErr, appendErr); err != nil {
		p.t.Fatal(err)
	}
	p.idle()
}

func TestTwoEditsInOneBatchKeepTheCount(t *testing.T) {
	for _, messageID := range []string{"", "m-1"} {
		for hours := 2; hours <= 3; hours++ {
			p := startProgram(t, 1)
			p.declare(0, "every=1h;count=3")
			p.pass(hours)
			p.declareTogether("every=1h;count=5", "", "every=1h;count=4", messageID)
			p.pass(5)
			p.wantRuns(4)
		}
	}
}

// Each record is due five times, and is edited after three runs or after all. The message ID m-1 is
// a duplicate.
func TestABatchActsLikeItsRecordsOneByOne(t *testing.T) {
	testenv.Slow(t)
	const rule = "every=1h;ts=+1h;count=5"
	for _, c := range []struct {
		sent             []string
		pending, ofEnded int // the runs in total
	}{
		{[]string{rule, "", "every=1h;count=5", ""}, 5, 5},
		{[]string{"every=1h;ts=+1h;count=6", "", "every=1h;count=7", ""}, 7, 7},
		{[]string{"every=1h;count=6", "", "every=1h;ts=+1h;count=7", ""}, 7, 7},
		{[]string{"every=1h;ts=+30m;count=5", "", "every=1h;ts=+40m;count=5", ""}, 5, 5},
		{[]string{"every=1h;count=6", "", "every=1h;count=9", "m-1"}, 6, 6},
		{[]string{"every=1h;count=6", "m-2", "every=1h;count=9", "m-2"}, 6, 6},
		{[]string{"every=1h;delay=1h;count=5", "m-1", rule, ""}, 5, 5},
		{[]string{"delay=1h", "m-1", rule, ""}, 5, 5},
		{[]string{"every=1h;count=2", "", "every=1h;count=6", ""}, 6, 6},
		{[]string{"every=1h;count=6", "", "every=1h;count=2", ""}, 3, 5},
		{[]string{"every=2h;count=2", "", "every=1h;count=5", ""}, 5, 5},
		{[]string{"every=1h;ts=+7h;count=1", "", "every=1h;count=2", ""}, 3, 5},
		{[]string{"delay=1h", "", rule, ""}, 8, 10},
	} {
		for hours, want := range map[int]int{3: c.pending, 5: c.ofEnded} {
			for _, size := range []int{2, len(c.sent)} {
				t.Run(fmt.Sprint(c.sent, hours, size), func(t *testing.T) {
					p := startProgram(t, 2)
					p.declareTogether(rule, "m-1")
					p.declare(1, "every=1h;ts=+1h;count=5;overlap=wait")
					p.pass(hours)
					for some := range slices.Chunk(c.sent, size) {
						p.declareTogether(some...)
					}
					p.pass(7)
					p.wantRuns(want)
				})
			}
		}
	}
}

func TestTwoFirstTimesInATransactionsBatchKeepTheCount(t *testing.T) {
	p := startProgram(t, 2)
	const line = "pay schedule-id=reminder-7 schedule-every=1h schedule-count=4"
	withFirst := fmt.Sprint(line, " schedule-ts=", p.began.Add(time.Hour).UnixMilli())
	p.declare(1, "every=1h;ts=+1h;count=4")
	p.pass(3)
	p.sendAs(batchings["one transactional"], []string{line, withFirst})
	p.pass(5)
	p.wantRuns(4)
}

func TestADuplicateEditEndsNoRecordOfItsBatch(t *testing.T) {
	p := startProgram(t, 1)
	p.declareTogether("every=1h;count=1", "m-1")
	p.declare(0, "every=1h;count=9")
	p.pass(2)
	p.declareTogether("every=1h", "", "every=1h;count=1", "m-1")
	p.pass(3)
	p.wantRuns(5)
}

func TestADelaySetsOnlyTheFirstRun(t *testing.T) {
	for _, isInTxn := range []bool{false, true} {
		for rule, want := range map[string]int{"delay=10m": 4, "delay=50m": 4, "delay=0;count=2": 2} {
			p := startProgram(t, 2)
			for start := range int32(8) {
				if isInTxn {
					p.declareInTxn("every=1h;" + rule)
				} else {
					p.declare(start%2, "every=1h;"+rule)
				}
				p.advance(30 * time.Minute)
			}
			p.wantRuns(want)
		}
	}
}

func TestAMessageIDIsNoContent(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "job", everyMinute, scheduleID, messageID)
	before := n.job()
	for _, other := range [][]string{{"chronos-message-id=m-2"}, nil} {
		r := n.sendAcked(1, "job", append(other, everyMinute, scheduleID)...)
		if job := n.job(); job.Partition != 0 || job.Position != before.Position || r.Warnings != nil ||
			!strings.Contains(fmt.Sprint(r.Notices), partition.UnchangedNotice) {
			t.Errorf("with %s the record is %+v, and the result is %+v", other, job, r)
		}
	}
}

func TestTheNextLeaderRemembersAnEndedRecord(t *testing.T) {
	c := startTrio(t)
	for range 3 {
		c.leader.sendAcked(0, "pay", everyMinute, scheduleID, "chronos-schedule-count=1")
		c.leader.advance(time.Minute)
		c.leader.wantAll("pay")
		c.transferTo(c.followers()[0])
	}
}
