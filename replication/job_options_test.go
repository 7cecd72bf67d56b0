package replication

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// jobOptions returns the name and deadline that share groups find for each value in the partition
// log. It omits the records that have neither.
func (n *node) jobOptions() map[string]string {
	n.t.Helper()
	all := map[string]string{}
	err := n.part().ReadAll(n.part().LogStart(), func(b batch.Batch) error {
		r, err := batch.NewReader(b, 1<<20)
		if err != nil {
			return err
		}
		defer r.Close()
		for {
			rec, ok, err := r.Next()
			if err != nil || !ok {
				return err
			}
			o := batch.ReadJobOptions(rec)
			if !b.HasJobOptions() {
				o.Deadline = 0
			}
			if o.Name != nil || o.Deadline != 0 {
				all[string(rec.Value)] = fmt.Sprintf("%s %d", o.Name, o.Deadline)
			}
		}
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return all
}

func (n *node) wantJobOptions(want map[string]string) {
	n.t.Helper()
	if got := n.jobOptions(); !maps.Equal(got, want) {
		n.t.Fatalf("share groups find %q, want %q", got, want)
	}
}

const deadline = "4000000000000"

// A due-now record without schedule options stays in the plain part of its batch. The other records
// must take the way through the schedule.
func TestDueNowRecordsCarryTheirJobOptions(t *testing.T) {
	for _, inTxn := range []bool{false, true} {
		withRestarts(t, func(t *testing.T, again func(n *node)) {
			n := startNode(t)
			b := n.txnWithHeaders(5, 0, nil,
				headers(batch.HeaderScheduleExpireTs, deadline),
				headers(batch.HeaderScheduleID, `"named"`, batch.HeaderScheduleDelay, "0"),
				headers(batch.HeaderScheduleDelay, "0", batch.HeaderJobName, "stale", batch.HeaderJobDeadline, "1"))
			if inTxn {
				n.inTxn(b)
				n.end(5, 0, true)
			} else {
				b.SetAttributes(0)
				b.SealCRC()
				n.appendAcked(b)
			}
			n.idle()
			again(n)
			n.wantAll("5.0", "5.1", "5.2", "5.3")
			n.wantJobOptions(map[string]string{"5.1": " " + deadline, "5.2": "named 0"})
		})
	}
}

func TestForwardedJobHeadersAreAcceptedAndHaveNoEffect(t *testing.T) {
	n := startNode(t)
	n.sendAcked(0, "job", scheduleID, batch.HeaderScheduleExpireTs+"="+deadline)
	result, err := n.appendAcked(n.forward(batch.BuilderOptions{}.NoProducer(), "job")).Result()
	if err != nil || len(result.Warnings) > 0 {
		t.Fatalf("the forwarded record has the warnings %q and the error %v", result.Warnings, err)
	}
	n.wantJobOptions(map[string]string{"job": "reminder-7 " + deadline, "job.0": "reminder-7 0"})
}

func TestJobOptionsSurviveReplicationAndCompaction(t *testing.T) {
	c := startTrio(t)
	n := c.leader
	n.compacted()
	now := clock.ToMs(n.clock.Now())
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for _, key := range []string{"k0", "kept"} { // fill overwrites k0.
		c.must(builder.Append(batch.RecordFields{
			TimestampMs: now, Key: []byte(key), Value: []byte(key),
			Headers: headers(batch.HeaderScheduleDelay, "1s", batch.HeaderScheduleExpireTs, deadline),
		}))
	}
	b, err := builder.Build(nil)
	c.must(err)
	n.appendAcked(b)
	n.advance(time.Second)
	n.fill(10)
	for _, next := range c.followers() {
		c.catchUp()
		c.powerCut(next)
		c.transferTo(next)
		next.idle()
		c.must(next.CheckpointAll())
		next.CompactAll()
		next.wantJobOptions(map[string]string{"kept": " " + deadline})
	}
}

// runs returns the values of a header in all partitions, in the order of the due times.
func (n *node) runs(header string) (dues []clock.UnixMs, values []string) {
	n.t.Helper()
	byDue := map[clock.UnixMs]string{}
	for i := range n.topic.Partitions {
		n.eachRecord(n.at(int32(i)), func(r batch.Record) {
			all := map[string]string{}
			_ = r.EachHeader(func(name, value []byte) bool { all[string(name)] = string(value); return true })
			due, _ := strconv.ParseInt(all[batch.HeaderScheduledFor], 10, 64)
			dues, byDue[clock.UnixMs(due)] = append(dues, clock.UnixMs(due)), all[header]
		})
	}
	slices.Sort(dues)
	for _, due := range dues {
		values = append(values, byDue[due])
	}
	return dues, values
}

// TestJitterShiftsEveryRunAlike compares a job with its twin that has no jitter, while each
// deployment declares it again with new content. One window is longer than the whole job.
func TestJitterShiftsEveryRunAlike(t *testing.T) {
	start := startNode(t).clock.Now()
	until := func(d time.Duration) string { return fmt.Sprint(";chronos-schedule-until=", start.Add(d).UnixMilli()) }
	for rule, period := range map[string]time.Duration{
		everyMinute + ";chronos-schedule-count=4":                                     time.Minute,
		everyMinute + until(4*time.Minute):                                            time.Minute,
		"chronos-schedule-cron=* * * * *" + until(4*time.Minute):                      time.Minute,
		"chronos-schedule-cron=0 9 * * MON#1,TUE-SUN;chronos-schedule-count=4":        oneDay,
		"chronos-schedule-every=P1D;chronos-schedule-tz=Asia/Tokyo" + until(4*oneDay): oneDay,
	} {
		for _, window := range []time.Duration{period / 2, 6 * period} {
			t.Run(fmt.Sprint(rule, " ", window), func(t *testing.T) {
				headers := append(strings.Split(rule, ";"), scheduleID)
				twin, n := startWide(t, 1), startWide(t, 2)
				twin.sendAcked(0, "twin", headers...)
				headers = append(headers, "chronos-schedule-jitter="+window.String())
				n.sendAcked(0, "first", headers...)
				offset := n.job().Jitter.Offset
				for i := range int32(16) {
					if n.Metrics().Pending > 0 {
						n.sendAcked(i%2, fmt.Sprint("version ", i/2), headers...)
					}
					if i%5 == 0 {
						n.powerCut()
					}
					twin.advance(period * 4 / 5)
					n.advance(period * 4 / 5)
				}
				want, _ := twin.runs("")
				for i := range want {
					want[i] = want[i].Add(offset)
				}
				if got, _ := n.runs(""); len(want) != 4 || !slices.Equal(got, want) || offset <= 0 || offset >= window {
					t.Errorf("with the offset %v the runs are due at %v, want %v", offset, got, want)
				}
			})
		}
	}
}

func TestChangedJobOptionsKeepTheRuns(t *testing.T) {
	n := startWide(t, 2)
	declare := func(index int32, options ...string) pending.Record {
		n.sendAcked(index, "job", append(options, everyMinute, scheduleID, "chronos-schedule-count=3")...)
		return n.job()
	}
	first := declare(0)
	n.advance(time.Second)
	if same := declare(1, "chronos-schedule-overlap=ALLOW", "chronos-schedule-jitter=0"); same.Position != first.Position {
		t.Errorf("the default options have replaced the job: %+v", same)
	}
	waits := declare(1, "chronos-schedule-overlap=wait")
	if same := declare(0, "chronos-schedule-overlap=Wait"); same.Position != waits.Position ||
		waits.Position == first.Position || waits.Due != first.Due {
		t.Errorf("with an overlap policy the job is %+v, and then %+v", waits, same)
	}
	n.advance(time.Minute)
	second := first.Due.Add(time.Minute)
	for _, window := range []time.Duration{30 * time.Second, 20 * time.Second, 0, 10 * time.Second} {
		got := declare(0, "chronos-schedule-overlap=skip", "chronos-schedule-jitter="+window.String())
		if got.Jitter.Window != window || got.Due != second.Add(got.Jitter.Offset) || got.Count != 2 {
			t.Errorf("with a window of %v the job is %+v, want it due after %d", window, got, second)
		}
	}
	n.advance(time.Minute + 10*time.Second)
	moved := second.Add(time.Hour)
	n.execute(pending.Move, n.job(), moved)
	if got := declare(1); got.Due != moved {
		t.Errorf("the run was moved to %d, and is due at %d without its jitter", moved, got.Due)
	}
	n.advance(time.Hour)
	if _, got := n.runs(batch.HeaderJobOverlap); !slices.Equal(got, []string{"wait", "skip", ""}) {
		t.Errorf("the runs have the policies %q", got)
	}
}

func TestJitterAndOverlapInATransaction(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		nominal := clock.ToMs(n.clock.Now().Add(time.Minute))
		n.inTxn(n.txnWithHeaders(5, 0, headers(batch.HeaderScheduleEvery, "1m", batch.HeaderScheduleJitter, "1h",
			batch.HeaderScheduleOverlap, "skip")))
		n.advance(time.Second)
		again(n)
		n.end(5, 0, true)
		n.idle()
		got := n.job()
		if got.Overlap != batch.OverlapSkip || got.Jitter.Window != time.Hour || got.Due != nominal.Add(got.Jitter.Offset) {
			t.Errorf("after the commit the job is %+v", got)
		}
	})
}

func TestEachLeaderContinuesTheSameJitter(t *testing.T) {
	c := startTrio(t)
	c.leader.sendAcked(0, "job", everyMinute, "chronos-schedule-jitter=10m")
	first, _, err := c.leader.part().Schedule().FirstDue()
	c.must(err)
	want := []clock.UnixMs{first}
	c.leader.advance(first.Sub(clock.ToMs(c.leader.clock.Now())))
	for i, next := range c.followers() {
		c.transferTo(next)
		next.advance(time.Minute)
		want = append(want, first.Add(time.Duration(i+1)*time.Minute))
	}
	if got, _ := c.leader.runs(""); !slices.Equal(got, want) {
		t.Errorf("the runs are due at %v, want %v", got, want)
	}
}
