package shareclients

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	limitedKeys, jobsPerKey     = 60, 45
	rateLimit, concurrencyLimit = 100, 4
	jobsPerFlakyJob             = 17
	steadyJobs, jobsBetweenKill = 1400, 350
	rateWindow                  = 10 * time.Second
)

// TestOrderAndLimitsSurviveKills runs six unmodified workers, Java and franz-go, on an ordered queue with
// both limits, and kills each of the three brokers in turn. The workers report when each job ran.
func TestOrderAndLimitsSurviveKills(t *testing.T) {
	needAll(t)
	harness.Parallel(t)
	d := &day{t: t, java: buildJava(t), cluster: startThree(t)}
	d.log = runLog{runs: map[string][]*dayWorker{}, repeats: map[string]int{}}
	d.producer = newProducer(t, d.cluster.Addrs(), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	_, err := kadm.NewClient(d.producer).CreateTopic(t.Context(), 2*queuePartitions, -1, nil, queueName)
	must(t, err)
	d.cluster.AwaitPreferred()
	group := queue{t: t, producer: d.producer}
	for name, value := range map[string]any{
		"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": 8000,
		"chronos.share.retry.backoff.ms": 100, "chronos.share.key.ordering.enable": true,
		"chronos.share.rate.limit": rateLimit, "chronos.share.concurrency.limit": concurrencyLimit,
	} {
		group.configure(name, fmt.Sprint(value))
	}
	var records []*kgo.Record
	for i := range limitedKeys * jobsPerKey {
		kind, key := "sound-", fmt.Sprint("k", i%limitedKeys)
		if i%jobsPerFlakyJob == 0 {
			kind = flakyPrefix
		}
		records = append(records, &kgo.Record{Key: []byte(key), Value: fmt.Appendf(nil, "%s%s-%04d", kind, key, i)})
	}
	must(t, d.producer.ProduceSync(t.Context(), records...).FirstErr())
	for range 3 {
		d.startPair()
	}
	d.awaitJobs(steadyJobs)
	firstKill := time.Now().UnixMicro()
	for i, broker := range d.cluster.Brokers {
		broker.Kill()
		d.awaitJobs(steadyJobs + (i+1)*jobsBetweenKill)
		broker.Up()
		d.cluster.AwaitInSync()
	}
	d.awaitJobs(len(records))
	d.awaitLag(queueName, 0)
	var runs []timing
	d.log.locked(func() { runs = slices.Clone(d.log.timings) })
	slices.SortFunc(runs, func(a, b timing) int { return cmp.Compare(a.start, b.start) })
	checkOrder(t, runs)
	checkLimits(t, runs, firstKill)
}

// awaitJobs waits until n different jobs have run.
func (d *day) awaitJobs(n int) {
	must(d.t, harness.Eventually(testenv.Patience, func() (err error) {
		d.log.locked(func() {
			if len(d.log.runs) < n {
				err = fmt.Errorf("%d of %d jobs have run", len(d.log.runs), n)
			}
		})
		return err
	}))
}

// checkOrder checks that the runs of each key do not overlap, and never go back to an earlier job.
func checkOrder(t *testing.T, runs []timing) {
	last, byLibrary := map[string]timing{}, map[string]int{}
	number := func(r timing) string { return r.job[strings.LastIndexByte(r.job, '-'):] }
	for _, r := range runs {
		key := strings.Split(r.job, "-")[1]
		if prev, ok := last[key]; ok && (r.start < prev.end || number(r) < number(prev)) {
			t.Errorf("%+v ran after %+v", r, prev)
		}
		last[key] = r
		byLibrary[r.library]++
	}
	t.Logf("runs of %d jobs: %v", limitedKeys*jobsPerKey, byLibrary)
	if len(byLibrary) != 2 {
		t.Error("a library has run no job")
	}
}

// checkLimits checks the limits in every window. How fully the group uses its rate depends on the
// machine's load, so the figure for the last window before the kills is only printed.
func checkLimits(t *testing.T, runs []timing, firstKill int64) {
	startedFrom := func(at int64) int {
		i, _ := slices.BinarySearchFunc(runs, at, func(r timing, at int64) int { return cmp.Compare(r.start, at) })
		return len(runs) - i
	}
	window := func(from int64) int { return startedFrom(from) - startedFrom(from+rateWindow.Microseconds()) }
	peak, busiest := 0, 0
	var running []timing
	for _, r := range runs {
		running = append(slices.DeleteFunc(running, func(old timing) bool { return old.end <= r.start }), r)
		peak, busiest = max(peak, len(running)), max(busiest, window(r.start))
	}
	t.Logf("at most %d jobs at once; %d in the %v before the kills, and at most %d in any such window", peak,
		window(firstKill-rateWindow.Microseconds()), rateWindow, busiest)
	if peak > concurrencyLimit || float64(busiest) > 1.05*rateLimit*rateWindow.Seconds() {
		t.Errorf("the limits are %d at once and %d a second", concurrencyLimit, rateLimit)
	}
}
