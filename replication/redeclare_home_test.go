package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestASeriesKeepsItsPartition(t *testing.T) {
	for door, edit := range map[string]func(*program){
		"content": func(p *program) { p.sendAcked(0, "pay", append(p.headers("every=1h;count=3"), "a=b", messageID)...) },
		"rule":    func(p *program) { p.declare(0, "cron=30 * * * *;count=3") },
		"txn":     func(p *program) { p.declareInTxn("every=1h;count=3;overlap=wait") },
		"batch":   func(p *program) { p.declareTogether("every=1h;count=9", "", "every=30m;count=3", "") },
	} {
		t.Run(door, func(t *testing.T) {
			p := startProgram(t, 3)
			p.declare(1, "every=1h;count=3")
			p.pass(1)
			edit(p)
			if job := p.job(); job.Partition != 1 || job.Count != 2 {
				t.Fatalf("the record is %+v", job)
			}
			p.loseIndex()
			p.open()
			p.pass(3)
			p.declare(2, "every=1h;count=4")
			p.pass(2)
			p.wantRuns(4)
			if p.at(1).LogEnd() != 4 {
				t.Errorf("only %d runs are in the partition of the series", p.at(1).LogEnd())
			}
		})
	}
}

func TestOnlyAnotherKeyMovesASeries(t *testing.T) {
	n := startWide(t, 3)
	for i, c := range []struct {
		key      string
		to, want int32
	}{{"a", 0, 0}, {"a", 1, 0}, {"b", 1, 1}, {"b", 2, 1}} {
		n.send(n.at(c.to), c.key, fmt.Sprint(i), batch.HeaderScheduleEvery, "1m", batch.HeaderScheduleID, "job")
		n.idle()
		if job := n.job(); job.Partition != c.want || string(job.Key) != c.key {
			t.Errorf("after %+v the record is %+v", c, job)
		}
	}
}

// strandEdit returns a node on which a failure has left an edit in partition 1, of a series in partition 0.
func strandEdit(t *testing.T) *node {
	t.Helper()
	n := startWide(t, 3)
	n.sendAcked(0, "old", everyMinute, scheduleID)
	n.appendAround(1, n.record("new", everyMinute, scheduleID), func() { takeOffline(n.at(0)) })
	n.restart()
	n.idle()
	if job := n.job(); job.Partition != 1 {
		t.Fatalf("the edit is not stranded: %+v", job)
	}
	return n
}

func TestAStrandedEditRunsOnlyInThePartitionOfItsSeries(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(n *node)
		want []string
	}{
		"left alone": {func(*node) {}, []string{"new"}},
		"edited":     {func(n *node) { n.sendAcked(2, "newer", everyMinute, scheduleID) }, []string{"newer"}},
		"cancelled":  {func(n *node) { n.sendAcked(0, "", cancel) }, nil},
		"moved": {func(n *node) {
			_, err := n.Execute(t.Context(), pending.Command{
				Op: pending.Now, Topic: n.topic.Name, Partition: 1, Position: n.job().Position,
			})
			n.idle()
			if !errors.Is(err, pending.ErrUnavailable) || n.job().Partition != 0 {
				n.t.Errorf("the error is %v, and the record is %+v", err, n.job())
			}
		}, []string{"new"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := strandEdit(t)
			c.do(n)
			n.advance(time.Minute)
			n.advance(time.Second)
			var got []string
			n.eachRecord(n.at(0), func(r batch.Record) { got = append(got, string(r.Value)) })
			if !slices.Equal(got, c.want) || len(n.all()) != len(got)+1 { // Partition 1 has a plain record.
				t.Errorf("partition 0 has %q of %q", got, n.all())
			}
		})
	}
}

func TestAnEditAfterAMoveAddsNoRun(t *testing.T) {
	for _, rule := range []string{"cron=0 * * * *", "every=1h"} {
		p := startProgram(t, 2)
		p.declare(0, rule)
		first := p.job().Due
		p.execute(pending.Move, p.job(), first.Add(-30*time.Minute))
		for i := range int32(3) {
			p.sendAcked(i%2, fmt.Sprint("version ", i), p.headers(rule)...)
		}
		p.restart()
		p.advance(30 * time.Minute)
		p.wantAll("version 2")
		if got, want := p.job().Due, first.Add(time.Hour); got != want {
			t.Errorf("with %s the second run is at %d, want %d", rule, got, want)
		}
	}
}

func TestAMovePastTheExpiryIsRefused(t *testing.T) {
	p := startProgram(t, 1)
	p.declare(0, "delay=1h;expire-ts=+2h")
	before := p.job()
	if r := p.execute(pending.Move, before, before.Expire); r.Done || !r.IsRefused ||
		!strings.Contains(r.Reason, "expires") || p.job().Due != before.Due {
		t.Errorf("the result is %+v, and the record is %+v", r, p.job())
	}
	if r := p.execute(pending.Move, before, before.Expire-1); !r.Done {
		t.Errorf("the result is %+v", r)
	}
	p.advance(2*time.Hour - time.Millisecond)
	p.wantRuns(1)
}

// The old record is still in its index when the move arrives, but its edit is accepted.
func TestAMoveIsNotLostToAnEdit(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		n.sendAcked(0, "old", everyMinute, scheduleID)
		old := n.job()
		n.sendTo(index, "new", everyMinute, scheduleID)
		due := old.Due.Add(time.Hour)
		result := n.execute(pending.Move, old, due)
		n.idle()
		if result.Done != (n.job().Due == due) {
			t.Errorf("partition %d: the move reports %+v, and the record is %+v", index, result, n.job())
		}
	}
}
