package relays

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	dueHeader, idHeader, cancelHeader = "chronos-schedule-ts", "chronos-schedule-id", "chronos-schedule-cancel"
	routesConfig                      = "chronos.schedule.input.routes"
)

var appendTimes = []string{"message.timestamp.type", "LogAppendTime"}

// startBeside runs in, out and back as the three topics of a pair.
func startBeside(kafka, chronos *side, o relay.Options) instance {
	pairs := []relay.Pair{{Input: "in", Topic: "out", Output: "back"}}
	return run(kafka.t, relay.New(relay.Beside(between(kafka, chronos, o), pairs)...))
}

// newPair returns a server that stands for Kafka, with the input topic, and one for ChronosDB.
func newPair(t *testing.T, partitions int32, settings ...string) (kafka, chronos *side) {
	kafka, chronos = pair(t, 0, 0)
	kafka.create("in", partitions, settings...)
	return kafka, chronos
}

// awaitWait returns when the topic's wait has grown by five seconds, so that soon has passed.
func (s *side) awaitWait() {
	s.t.Helper()
	least := math.Inf(1)
	s.must(nil, harness.Eventually(testenv.Patience, func() error {
		metrics, err := harness.Scrape(s.HTTPAddr())
		if err != nil {
			return err
		}
		wait, err := metrics.Sum("chronos_input_wait_seconds")
		if err != nil {
			return err
		}
		least = min(least, wait)
		if wait < least+5 {
			return fmt.Errorf("the wait has grown from %v to %v s", least, wait)
		}
		return nil
	}))
}

func soon() string { return fmt.Sprint(time.Now().Add(4 * time.Second).UnixMilli()) }

func TestAnOutageUndoesNoOperation(t *testing.T) {
	for name, settings := range map[string][]string{"append times": appendTimes, "create times": nil} {
		t.Run(name, func(t *testing.T) {
			kafka, chronos := newPair(t, 1, settings...)
			r := startBeside(kafka, chronos, relay.Options{})
			r.await(isWell)
			r.stop()
			due := soon()
			// Both a pending record and one in the backlog are cancelled, and so are two replaced.
			direct := []*kgo.Record{record(0, "paid", dueHeader, due, idHeader, "1"), record(0, "old", dueHeader, due, idHeader, "2")}
			direct[0].Topic, direct[1].Topic = "out", "out"
			chronos.produce(direct...)
			kafka.produce(record(0, "paid too", dueHeader, due, idHeader, "3"), record(0, "old too", dueHeader, due, idHeader, "4"),
				record(0, "open", dueHeader, due))
			kafka.produce(record(0, "", cancelHeader, "1"), record(0, "", cancelHeader, "3"),
				record(0, "new", dueHeader, due, idHeader, "2"), record(0, "newer", dueHeader, due, idHeader, "4"))
			chronos.awaitWait()
			chronos.expect("out", "")
			startBeside(kafka, chronos, relay.Options{})
			kafka.expect("back", "new newer open")
			for _, r := range kafka.read("back") {
				if headers := fmt.Sprintf("%s", r.Headers); !strings.Contains(headers, "{chronos-scheduled-for "+due) {
					t.Errorf("%s has the headers %s", r.Key, headers)
				}
			}
		})
	}
}

func TestAnOperatorEndsTheWait(t *testing.T) {
	kafka, chronos := newPair(t, 1)
	r := startBeside(kafka, chronos, relay.Options{})
	r.await(isWell)
	open := kafka.connect(kgo.TransactionalID("app"))
	kafka.produce(record(0, "a", dueHeader, soon()))
	kafka.must(nil, open.BeginTransaction())
	kafka.must(nil, open.ProduceSync(t.Context(), record(0, "open")).FirstErr())
	chronos.awaitWait()
	chronos.expect("out", "")
	remove := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: routesConfig}}
	chronos.must(chronos.admin.AlterTopicConfigs(t.Context(), remove, "out"))
	kafka.expect("back", "a")
	r.await("no longer waits for this relay")
}

func TestPartitionsAreMergedByTime(t *testing.T) {
	t.Run("append times", func(t *testing.T) { testMerge(t, appendTimes...) })
	t.Run("a backlog with create times", func(t *testing.T) { testMerge(t) })
}

func testMerge(t *testing.T, settings ...string) {
	kafka, chronos := newPair(t, 5, settings...)
	var kept []string
	created := time.Now().Add(-time.Minute)
	for i := range int32(40) {
		id := fmt.Sprint(100 + i)
		cancel := &kgo.Record{Partition: (i + 2) % 4, Headers: record(0, "", cancelHeader, id).Headers}
		steps := []*kgo.Record{record(i%4, id, delay, "1h", idHeader, id), cancel}
		if i%2 == 0 {
			slices.Reverse(steps)
			kept = append(kept, id)
		}
		for _, r := range steps {
			created = created.Add(time.Millisecond)
			r.Timestamp = created
			kafka.must(nil, kafka.client.ProduceSync(t.Context(), r).FirstErr())
			kafka.Advance(time.Millisecond) // Equal times have no order.
		}
	}
	startBeside(kafka, chronos, relay.Options{}).await(`Copied:80 .*Warnings:\[\]`)
	chronos.Advance(2 * time.Hour)
	chronos.expect("out", strings.Join(kept, " "))
}

// One partition has far more than its share of the reader's memory.
func TestAMergeOfABacklogEnds(t *testing.T) {
	kafka, chronos := newPair(t, 8, appendTimes...)
	var records []*kgo.Record
	for i := range 3000 {
		records = append(records, &kgo.Record{Partition: int32(max(i%10-7, 0)), Value: make([]byte, 4000)})
	}
	kafka.produce(records...)
	startBeside(kafka, chronos, relay.Options{}).await("Copied:3000 ")
}

func TestRisksAreWarnedOf(t *testing.T) {
	kafka, chronos := newPair(t, 2)
	kafka.produce(record(0, "a", cancelHeader, "1"))
	alone := start(kafka, chronos, relay.Options{AtLeastOnce: true})
	alone.await("Copied:1 .*does not wait for this route")
}

func TestASingleRouteMakesItsTargetWaitFromTheFirstID(t *testing.T) {
	kafka, chronos := newPair(t, 2)
	wantWait := func(want bool) {
		t.Helper()
		all, err := chronos.admin.DescribeTopicConfigs(t.Context(), "out")
		chronos.must(nil, err)
		isListed := func(c kadm.Config) bool { return c.Key == routesConfig && c.MaybeValue() != "" }
		if got := slices.ContainsFunc(all[0].Configs, isListed); got != want {
			t.Fatalf("the topic waits: %t", got)
		}
	}
	kafka.produce(record(0, "plain", "original-"+idHeader, "1"))
	r := start(kafka, chronos, relay.Options{})
	r.await("Copied:1 ")
	wantWait(false)
	kafka.produce(record(0, "later", delay, "1h", idHeader, "1"))
	r.await("Copied:2 ")
	wantWait(true)
	r.stop()
	due := soon()
	direct := []*kgo.Record{record(0, "paid", dueHeader, due, idHeader, "2"), record(0, "open", dueHeader, due)}
	direct[0].Topic, direct[1].Topic = "out", "out"
	chronos.produce(direct...)
	kafka.produce(record(1, "", cancelHeader, "2"))
	chronos.awaitWait()
	start(kafka, chronos, relay.Options{})
	chronos.expect("out", "open plain")
}

func TestTheRelayGivesItsInputAppendTimes(t *testing.T) {
	kafka, chronos := newPair(t, 2)
	wantAppendTime := func(key string) {
		t.Helper()
		r := record(0, key)
		kafka.must(nil, kafka.client.ProduceSync(t.Context(), r).FirstErr())
		all := kafka.read("in")
		if last := all[len(all)-1]; last.Attrs.TimestampType() != 1 {
			t.Errorf("record %s has its producer's timestamp", last.Key)
		}
	}
	startBeside(kafka, chronos, relay.Options{}).await(isWell)
	wantAppendTime("a")
	undo := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: appendTimes[0]}}
	kafka.must(kafka.admin.AlterTopicConfigs(t.Context(), undo, "in"))
	kafka.produce(record(0, "b"))
	kafka.expect("back", "a b")
	wantAppendTime("c")
}

func TestNeitherAFullScheduleNorARefusalHoldsAnythingUp(t *testing.T) {
	kafka, chronos := newPair(t, 1)
	chronos.create("out", 1, "chronos.schedule.max.pending", "1")
	kafka.produce(record(0, "a", delay, "10ms"), record(0, "bad", delay, "soon"), record(0, "b", delay, "10ms"),
		record(0, "c", delay, "10ms"))
	startBeside(kafka, chronos, relay.Options{})
	kafka.expect("back", "a b c")
	chronos.expect("out.rejected", "bad")
}

// No later record may pass one that waits, or an operation could overtake it.
func TestAHeldRecordHoldsAllPartitionsOfAWaitingRoute(t *testing.T) {
	kafka, chronos := newPair(t, 2, appendTimes...)
	chronos.create("out", 1, "max.message.bytes", "1000")
	chronos.create("out.rejected", 1, "max.message.bytes", "1000")
	plain := kafka.connect(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, r := range []*kgo.Record{record(1, "a"), {Key: []byte("b"), Value: make([]byte, 2000)}, record(1, "c")} {
		kafka.must(nil, plain.ProduceSync(t.Context(), r).FirstErr())
		kafka.Advance(time.Millisecond)
	}
	startBeside(kafka, chronos, relay.Options{}).await("Copied:1 .*offset 0, which topic out.rejected refuses")
	chronos.expect("out", "a")
	raise := []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("5000")}}
	chronos.must(chronos.admin.AlterTopicConfigs(t.Context(), raise, "out"))
	chronos.expect("out", "a b c")
}

func TestTheTestClockWaitsForReports(t *testing.T) {
	kafka, chronos := newPair(t, 1, appendTimes...)
	kafka.produce(record(0, "a", "chronos-schedule-every", "1d"))
	startBeside(kafka, chronos, relay.Options{}).await("Copied:1 ")
	chronos.Advance(3*24*time.Hour + time.Minute)
	chronos.expect("out", "a a a")
}

func TestALateRelayKeepsTheSchedule(t *testing.T) {
	kafka, chronos := newPair(t, 1, appendTimes...)
	sent := time.Now()
	until := fmt.Sprint(sent.Add(90 * time.Minute).UnixMilli())
	kafka.produce(record(0, "delay", delay, "2h"), record(0, "later", delay, "5h"),
		record(0, "ended", "chronos-schedule-cron", "0 * * * *", "chronos-schedule-until", until, idHeader, "1"))
	chronos.Advance(3 * time.Hour)
	startBeside(kafka, chronos, relay.Options{}).await("Copied:3 Rejected:0")
	chronos.expect("out", "delay ended")
	chronos.Advance(2*time.Hour + time.Minute)
	chronos.expect("out", "delay ended later")
}

func TestALostPositionNeedsAStart(t *testing.T) {
	kafka, chronos := newPair(t, 1)
	kafka.produce(record(0, "pending", delay, "1h"))
	r := startBeside(kafka, chronos, relay.Options{})
	r.await("Copied:1 ")
	lose := func(o relay.Options) []string {
		r.stop()
		chronos.must(chronos.admin.DeleteTopic(t.Context(), positions))
		r = startBeside(kafka, chronos, o)
		defer r.stop()
		return r.await("has no position.*--start" + resumeCode)
	}
	o := relay.Options{Resume: lose(relay.Options{})}
	r = startBeside(kafka, chronos, o)
	r.await("has no position")
	r.stop()
	o.Start = new(int64(-1))
	r = startBeside(kafka, chronos, o)
	r.await(isWell)
	kafka.produce(record(0, "next"))
	r.await("Copied:1 ")
	chronos.Advance(2 * time.Hour)
	chronos.expect("out", "next pending")
	lose(o) // Flags that stay in a unit file hide no later loss.
}

func TestARunningRouteDoesNotRepeatItself(t *testing.T) {
	from, to := pair(t, 1, 1)
	from.produce(record(0, "a"))
	r := start(from, to, relay.Options{})
	r.await("Copied:1 ")
	to.must(to.admin.DeleteTopic(t.Context(), positions))
	r.await("has no position")
	to.expect("out", "a")
}

func TestANewRouteBeginsAtItsStart(t *testing.T) {
	from, to := pair(t, 1, 1)
	old := record(0, "old")
	old.Timestamp = time.Now().Add(-time.Hour)
	from.produce(old, record(0, "new"))
	start(from, to, relay.Options{Start: new(time.Now().Add(-time.Minute).UnixMilli())})
	to.expect("out", "new")
	from.must(nil, harness.Eventually(testenv.Patience, func() error {
		offsets, err := from.admin.FetchOffsets(t.Context(), positions)
		if got := offsets["in"][0].At; got != 2 {
			return fmt.Errorf("the source's group is at %d: %w", got, err)
		}
		return nil
	}))
}

func TestAnIdlePairWritesNothing(t *testing.T) {
	kafka, chronos := newPair(t, 2, appendTimes...)
	var written, probes atomic.Int64
	count := func(key kmsg.Key) fate {
		if slices.Contains(writes, key) {
			written.Add(1)
		} else if key == kmsg.ListOffsets {
			probes.Add(1)
		}
		return passes
	}
	r := startBeside(kafka.tap(count), chronos.tap(count), relay.Options{})
	awaitProbes := func() {
		probes.Store(0)
		kafka.must(nil, harness.Eventually(testenv.Patience, func() error {
			if n := probes.Load(); n < 20 {
				return fmt.Errorf("%d probes", n)
			}
			return nil
		}))
	}
	r.await(isWell)
	kafka.produce(record(0, "a", delay, "1h"))
	r.await("Copied:1 ")
	kafka.must(nil, harness.Eventually(testenv.Patience, func() error { // The way back first passes the commit marker.
		written.Store(0)
		awaitProbes()
		if n := written.Load(); n > 0 {
			return fmt.Errorf("%d requests have written", n)
		}
		return nil
	}))
}

// A lost response costs an epoch, but no transaction.
func TestALostResponseAbortsNothing(t *testing.T) {
	for _, lost := range []kmsg.Key{kmsg.AddPartitionsToTxn, kmsg.Produce, kmsg.EndTxn} {
		for _, f := range []fate{losesRequest, losesResponse} {
			t.Run(fmt.Sprint(lost.Name(), f), func(t *testing.T) {
				from, to := pair(t, 1, 1)
				var isArmed atomic.Bool
				var fences atomic.Int64
				r := start(from, to.tap(func(key kmsg.Key) fate {
					if key == kmsg.InitProducerID {
						fences.Add(1)
					}
					if key == lost && isArmed.CompareAndSwap(true, false) {
						return f
					}
					return passes
				}), relay.Options{})
				from.produce(record(0, "a"))
				r.await("Copied:1 ")
				isArmed.Store(true)
				fences.Store(0)
				from.produce(record(0, "b"))
				r.await("Copied:2 ")
				from.produce(record(0, "c"))
				r.await("Copied:3 ")
				var keys []string
				for all := to.connect(kgo.ConsumeTopics("out")); !slices.Contains(keys, "c"); {
					all.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { keys = append(keys, string(r.Key)) })
				}
				if len(keys) != 3 || f == losesResponse && fences.Load() == 0 {
					t.Errorf("a consumer with default settings has read %q, after %d new epochs", keys, fences.Load())
				}
			})
		}
	}
}

// The server has lost its disk, and Kafka still has the input and the earlier deliveries.
func TestAnEmptyServerNeedsAStart(t *testing.T) {
	kafka, lost := newPair(t, 1)
	kafka.produce(record(0, "delivered"))
	r := startBeside(kafka, lost, relay.Options{})
	kafka.expect("back", "delivered")
	r.stop()
	empty := newSide(t)
	startBeside(kafka, empty, relay.Options{}).await("has no position.*deliveries from an earlier out")
	empty.expect("out", "")
}

func TestAReplacedSourceResumesAtItsStart(t *testing.T) {
	from, to := pair(t, 1, 1)
	r := start(from, to, relay.Options{})
	r.await(isWell)
	from.produce(record(0, "a"))
	to.expect("out", "a")
	from.must(from.admin.DeleteTopic(t.Context(), "in"))
	from.create("in", 1)
	restored := record(0, "a")
	restored.Timestamp = time.Now().Add(-time.Hour)
	from.produce(restored, record(0, "b"))
	code := r.await("created again" + resumeCode)
	r.stop()
	start(from, to, relay.Options{Resume: code, Start: new(time.Now().Add(-time.Minute).UnixMilli())})
	to.expect("out", "a b")
}

// A source with a shorter log has watermarks below the position, which must not count as copied.
func TestAGapInTheSourceHoldsTheDeliveries(t *testing.T) {
	kafka, chronos := newPair(t, 1)
	kafka.produce(record(0, "a", delay, "1h"))
	r := startBeside(kafka, chronos, relay.Options{})
	r.await("Copied:1 ")
	r.stop()
	stored := chronos.read(positions)
	last := stored[len(stored)-1]
	edited := strings.Replace(string(last.Value), `"next":1`, `"next":3`, 1)
	chronos.produce(&kgo.Record{Topic: positions, Key: last.Key, Value: []byte(edited)})
	direct := record(0, "due", delay, "1s")
	direct.Topic = "out"
	chronos.produce(direct)
	chronos.awaitWait()
	startBeside(kafka, chronos, relay.Options{}).await("is not the one that was copied")
	chronos.awaitWait()
	chronos.expect("out", "")
}
