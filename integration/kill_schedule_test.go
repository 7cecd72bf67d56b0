package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// Control headers for schedule IDs and recurrence.
const (
	headerID    = "chronos-schedule-id"
	headerEvery = "chronos-schedule-every"
	headerCount = "chronos-schedule-count"
)

// Parameters of the tests that kill the server during bursts, replacements and recurrences.
const (
	// Each kill needs its own burst, because the restart delivers the rest of a burst.
	burstKills   = 3
	burstApart   = 1500 * time.Millisecond
	burstWatch   = 50 * time.Millisecond // how long before the due time the polling starts
	burstRecords = 20_000

	replacedIDs      = 120
	replacedVersions = 20 // per ID, all acknowledged
	replaceWriters   = 8
	// noAckBatchBytes fits only a few records, so that a kill can fall between batches.
	noAckBatchBytes = 512

	recurringRecords  = 150
	recurringCount    = 25
	recurringEveryMin = 100 // ms; the shortest allowed interval
	recurringEveryMax = 200
)

// startKillTest returns the context, the seeded random source and a new server for a kill test.
func startKillTest(t *testing.T) (context.Context, *rand.Rand, *harness.Server) {
	t.Helper()
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	return testContext(t), rand.New(rand.NewPCG(seed, 0)), harness.Start(t, harness.Options{})
}

// TestKillDuringBursts kills the server in the middle of bursts, each of 20,000 records due in the
// same millisecond. Each record is delivered once, none early.
func TestKillDuringBursts(t *testing.T) {
	harness.Parallel(t)
	harness.Stretched(t, killDuringBursts)
}

func killDuringBursts(t *testing.T, stretch time.Duration) (tooLate error) {
	ctx, _, s := startKillTest(t)
	topic := createTopic(t, s.Addr(), duePartitions)
	first := time.Now().Add(stretch * dueLead)
	var dues []int64
	for i := range burstKills {
		due := first.Add(time.Duration(i) * burstApart).UnixMilli()
		dues = append(dues, slices.Repeat([]int64{due}, burstRecords)...)
	}
	acked := dueWriter{addr: s.Addr(), topic: topic}.schedule(ctx, t, dues)
	if err := harness.AcceptedBefore(first); err != nil {
		return err
	}
	var kills [burstKills]int64 // time of each kill, in Unix ms
	for i := range kills {
		awaitBurst(ctx, t, s, topic, i*burstRecords, time.UnixMilli(dues[i*burstRecords]))
		kills[i] = time.Now().UnixMilli()
		s.Restart()
	}
	awaitEnd(ctx, t, s, topic, len(dues))
	s.Restart()
	reads := readAll(t, s.Addr(), topic)
	reportErrors(t, history.Early(reads), history.Lost(acked, reads), history.Duplicate(reads),
		history.Phantom(acked, reads), history.DueOrder(reads), history.Dense(reads))

	// A fast server may deliver a whole burst before the kill, so the progress at each kill is only
	// logged.
	for i, at := range kills {
		due, before := dues[i*burstRecords], 0
		for _, r := range reads {
			if r.DueMs == due && r.StampMs <= at {
				before++
			}
		}
		t.Logf("kill %d ms after the burst was due, with %d of %d delivered", at-due, before, burstRecords)
	}
	return nil
}

// awaitBurst returns as soon as the first record of a burst is in the log. The argument before is
// the number of records from earlier bursts.
func awaitBurst(ctx context.Context, t *testing.T, s *harness.Server, topic string, before int, due time.Time) {
	t.Helper()
	awaitEnd(ctx, t, s, topic, before)
	select {
	case <-ctx.Done():
		t.Fatal("the burst is too far away")
	case <-time.After(time.Until(due) - burstWatch):
	}
	admin := kadm.NewClient(newClient(t, s.Addr()))
	for {
		n := endOf(ctx, t, admin, topic)
		early := time.Until(due)
		switch {
		case n > before && early > 0:
			t.Fatalf("%d records of a burst are in the log %s before they are due", n-before, early)
		case n > before:
			return
		}
	}
}

// awaitEnd waits until the topic has at least the given number of records.
func awaitEnd(ctx context.Context, t *testing.T, s *harness.Server, topic string, records int) {
	t.Helper()
	admin := kadm.NewClient(newClient(t, s.Addr()))
	for endOf(ctx, t, admin, topic) < records {
		select {
		case <-ctx.Done():
			t.Fatalf("fewer than %d records were delivered", records)
		case <-time.After(clientRetry):
		}
	}
}

// endOf returns how many records the partitions of a topic have in all.
func endOf(ctx context.Context, t *testing.T, admin *kadm.Client, topic string) (records int) {
	t.Helper()
	ends, err := admin.ListEndOffsets(ctx, topic)
	if err != nil || ends.Error() != nil {
		t.Fatalf("list end offsets: %v, %v", err, ends.Error())
	}
	ends.Each(func(o kadm.ListedOffset) { records += int(o.Offset) })
	return records
}

// replaced tracks the versions that a producer has written under one schedule ID.
type replaced struct {
	id          string
	partition   int32
	acked, sent int // newest acknowledged version and newest sent version
}

// record returns a record with the next version.
func (r *replaced) record() *kgo.Record {
	r.sent++
	return &kgo.Record{
		Partition: r.partition, Value: fmt.Appendf(nil, "%s %d", r.id, r.sent), Headers: []kgo.RecordHeader{
			{Key: headerID, Value: []byte(r.id)}, {Key: headerDelay, Value: []byte("1h")},
		},
	}
}

// TestKillWhileReplacing kills the server while producers repeatedly replace pending records,
// finally with acks=0. Exactly one version of each ID must be delivered, and it must not be older
// than the last acknowledged version.
func TestKillWhileReplacing(t *testing.T) {
	harness.Parallel(t)
	ctx, rng, s := startKillTest(t)
	topic := createTopic(t, s.Addr(), adminPartitions)
	options := []kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	all := make([]*replaced, replacedIDs)
	for i := range all {
		all[i] = &replaced{id: "id" + strconv.Itoa(i), partition: int32(i % adminPartitions)}
	}
	cl := newClient(t, s.Addr(), options...)
	killsDuring(t, s, rng, replacedIDs*replacedVersions, func(responded func()) error {
		group, ctx := errgroup.WithContext(ctx)
		for w := range replaceWriters {
			group.Go(func() error {
				for range replacedVersions {
					for i := w; i < len(all); i += replaceWriters {
						if err := cl.ProduceSync(ctx, all[i].record()).FirstErr(); err != nil {
							return err
						}
						all[i].acked = all[i].sent
						responded()
					}
				}
				return nil
			})
		}
		return group.Wait()
	})
	options = append(options, kgo.ProducerBatchMaxBytes(noAckBatchBytes), kgo.DisableIdempotentWrite(),
		kgo.RequiredAcks(kgo.NoAck()))
	replaceWithoutAcks(ctx, t, s, newClient(t, s.Addr(), options...), topic, all)

	o := &operators{t: t, addr: s.HTTPAddr(), topic: topic}
	if n := len(o.list(ctx)); n != replacedIDs {
		t.Errorf("%d records are pending, want one for each of %d ids", n, replacedIDs)
	}
	if err := o.moveAll(ctx, replacedIDs, func() {}); err != nil {
		t.Fatal(err)
	}
	readAllValues(t, s.Addr(), topic, replacedIDs)
	s.Restart()
	o.mustBeEmpty(ctx)
	checkReplaced(t, all, readAllValues(t, s.Addr(), topic, replacedIDs))
}

// replaceWithoutAcks sends one more version of each ID with acks=0, and kills the server while it
// appends them.
func replaceWithoutAcks(
	ctx context.Context, t *testing.T, s *harness.Server, cl *kgo.Client, topic string, all []*replaced,
) {
	t.Helper()
	for _, r := range all {
		cl.Produce(ctx, r.record(), nil)
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatalf("flush: %v", err)
	}
	endOf(ctx, t, kadm.NewClient(cl), topic) // The server appends some or all during this round trip.
	s.Restart()
}

// checkReplaced compares the delivered versions with the sent and acknowledged ones.
func checkReplaced(t *testing.T, all []*replaced, delivered map[string]int) {
	t.Helper()
	versions := map[string][]int{}
	for value, n := range delivered {
		id, version, _ := strings.Cut(value, " ")
		v, err := strconv.Atoi(version)
		if err != nil {
			t.Fatalf("delivered but never produced: %q", value)
		}
		versions[id] = append(versions[id], slices.Repeat([]int{v}, n)...)
	}
	newer := 0
	for _, r := range all {
		if v := versions[r.id]; len(v) == 1 && v[0] > r.acked {
			newer++
		}
		if v := versions[r.id]; len(v) != 1 || v[0] < r.acked || v[0] > r.sent {
			t.Errorf("%s was delivered in versions %v, want one from %d to %d", r.id, v, r.acked, r.sent)
		}
	}
	if len(versions) != len(all) {
		t.Errorf("%d ids were delivered, want %d", len(versions), len(all))
	}
	t.Logf("%d of %d unacknowledged versions were delivered", newer, len(all))
}

// TestKillWhileRecurring kills the server while records recur every 100 to 200 ms. Each record must
// be delivered the requested number of times, in order, without gaps or duplicates, and never
// early.
func TestKillWhileRecurring(t *testing.T) {
	harness.Parallel(t)
	ctx, rng, s := startKillTest(t)
	topic := createTopic(t, s.Addr(), adminPartitions)
	records, everyMs := make([]*kgo.Record, recurringRecords), make([]int64, recurringRecords)
	for i := range records {
		everyMs[i] = recurringEveryMin + rng.Int64N(recurringEveryMax-recurringEveryMin+1)
		records[i] = &kgo.Record{
			Partition: int32(i % adminPartitions), Value: strconv.AppendInt(nil, int64(i), 10),
			Headers: []kgo.RecordHeader{
				{Key: headerEvery, Value: strconv.AppendInt(nil, everyMs[i], 10)},
				{Key: headerCount, Value: strconv.AppendInt(nil, recurringCount, 10)},
			},
		}
	}
	produceSync(t, newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner())), records...)

	const total = recurringRecords * recurringCount
	cl := newClient(t, s.Addr(), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var arrived []arrival
	killsDuring(t, s, rng, total, func(responded func()) error {
		for len(arrived) < total {
			fetches := cl.PollRecords(ctx, 1)
			at := time.Now()
			if err := fetches.Err(); err != nil {
				return fmt.Errorf("poll after %d records: %w", len(arrived), err)
			}
			for _, r := range fetches.Records() {
				arrived = append(arrived, arrival{r, at})
				responded()
			}
		}
		return nil
	})
	checkRecurring(t, arrived, everyMs)
	s.Restart()
	(&operators{t: t, addr: s.HTTPAddr(), topic: topic}).mustBeEmpty(ctx)
	checkRecurring(t, consumeAll(t, s.Addr(), topic), everyMs)
}

// checkRecurring checks all deliveries of the recurring records. A record's value is its index in
// everyMs.
func checkRecurring(t *testing.T, all []arrival, everyMs []int64) {
	t.Helper()
	positions := map[string]bool{}
	shown, last := make([]int, len(everyMs)), make([]int64, len(everyMs))
	for _, r := range all {
		i, err := strconv.Atoi(string(r.Value))
		if err != nil || i >= len(everyMs) {
			t.Fatalf("delivered but never produced: %q", r.Value)
		}
		position, due := header(t, r.Record, headerPosition), headerMs(t, r.Record, headerScheduledFor)
		if positions[strconv.Itoa(int(r.Partition))+" "+position] {
			t.Errorf("position %s was delivered twice", position)
		}
		positions[strconv.Itoa(int(r.Partition))+" "+position] = true
		if !strings.HasSuffix(position, "."+strconv.Itoa(shown[i])) {
			t.Errorf("record %d has position %s, want occurrence %d", i, position, shown[i])
		}
		if r.Timestamp.UnixMilli() < due || r.at.UnixMilli() < due {
			t.Errorf("record %d, due %d, is stamped %d and arrived %d: early",
				i, due, r.Timestamp.UnixMilli(), r.at.UnixMilli())
		}
		// Due times that passed while the server was down are skipped. Later due times do not shift.
		if apart := due - last[i]; shown[i] > 0 && (apart <= 0 || apart%everyMs[i] != 0) {
			t.Errorf("record %d recurs after %d ms, want a multiple of %d", i, apart, everyMs[i])
		}
		shown[i]++
		last[i] = due
	}
	for i, n := range shown {
		if n != recurringCount {
			t.Errorf("record %d was delivered %d times, want %d", i, n, recurringCount)
		}
	}
}
