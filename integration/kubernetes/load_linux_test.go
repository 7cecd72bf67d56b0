package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	produceInterval = 30 * time.Millisecond
	// scheduleDelay keeps scheduled records pending across the restart of a pod.
	scheduleDelay = 2 * time.Second
	recordFormat  = `%p %o %T %s\n`
)

// load produces numbered records to a topic of its own. Every other record is scheduled.
type load struct {
	t       *testing.T
	topic   string
	options []kgo.Opt
	client  *kgo.Client
	stop    func()
	sent    int // owned by the producing goroutine until stop returns
	acked   atomic.Int64
	read    []string // what verify has read, in recordFormat
}

func startLoad(t *testing.T, topic string, options ...kgo.Opt) *load {
	l := &load{t: t, topic: topic, options: append(options, kgo.MetadataMinAge(100*time.Millisecond))}
	var err error
	l.client, err = kgo.NewClient(append(l.options, kgo.DefaultProduceTopic(topic),
		kgo.UnknownTopicRetries(200), // This lasts 20 s, as the default does with its longer pauses.
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	l.stop = func() { cancel(); producer.Wait() }
	t.Cleanup(func() { l.stop(); l.client.Close() })
	producer.Go(func() {
		for ; pause(ctx, produceInterval); l.sent++ {
			l.produce()
		}
	})
	return l
}

// produce sends a record whose value has its number and the earliest time at which it may be read.
func (l *load) produce() {
	record, due := &kgo.Record{}, time.Now()
	if l.sent%2 == 1 {
		due = due.Add(scheduleDelay)
		record.Headers = []kgo.RecordHeader{
			{Key: "chronos-schedule-ts", Value: strconv.AppendInt(nil, due.UnixMilli(), 10)},
		}
	}
	record.Value = fmt.Appendf(nil, "%d %d", l.sent, due.UnixMilli())
	l.client.Produce(l.t.Context(), record, func(_ *kgo.Record, err error) {
		if err == nil {
			l.acked.Add(1)
		} else if l.t.Context().Err() == nil {
			l.t.Errorf("produce to %s: %v", l.topic, err)
		}
	})
}

// awaitProgress waits until more records are acknowledged.
func (l *load) awaitProgress() {
	l.t.Helper()
	goal := l.acked.Load() + 6
	await(l.t, l.topic+" accepts records", func() error {
		return expect(l.acked.Load() >= goal, "%d records are acknowledged, want %d", l.acked.Load(), goal)
	})
}

// verify stops the load, and checks that each record is in the topic once, and none before its time.
// It reads the replicas of the first pod, so a recovery from that pod has no excuse for a loss.
func (l *load) verify() {
	t := l.t
	t.Helper()
	l.stop()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	must(t, l.client.Flush(ctx))
	consumer, err := kgo.NewClient(append(l.options, kgo.ConsumeTopics(l.topic), kgo.Rack("zone-0"))...)
	must(t, err)
	defer consumer.Close()
	seen := map[string]bool{}
	for len(seen) < l.sent && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			number, due, _ := strings.Cut(string(r.Value), " ")
			if dueMs, _ := strconv.ParseInt(due, 10, 64); seen[number] || r.Timestamp.UnixMilli() < dueMs {
				t.Errorf("record %s of %s is a duplicate or early: its time is %d", r.Value, l.topic, r.Timestamp.UnixMilli())
			}
			seen[number] = true
			l.read = append(l.read, fmt.Sprintln(r.Partition, r.Offset, r.Timestamp.UnixMilli(), string(r.Value)))
		})
	}
	if len(seen) != l.sent || l.acked.Load() != int64(l.sent) {
		t.Errorf("%s: %d records were sent, %d acknowledged and %d read", l.topic, l.sent, l.acked.Load(), len(seen))
	}
	t.Logf("%s: read %d records", l.topic, len(seen))
}

// compareRecords lets retention run. The topics must then have exactly what their loads have verified.
func (r *release) compareRecords(client []kgo.Opt) {
	r.t.Helper()
	r.awaitRetention(client)
	for _, l := range r.loads {
		got := slices.Sorted(strings.Lines(r.chronos("consume", l.topic, "--until", "end", "-f", recordFormat)))
		if want := slices.Sorted(slices.Values(l.read)); len(got) == 0 || !slices.Equal(got, want) {
			r.t.Errorf("%s in %s has the records\n%q, want\n%q", l.topic, r.namespace, got, want)
		}
	}
}

// awaitRetention lets a record expire in a new topic.
func (r *release) awaitRetention(client []kgo.Opt) {
	const topic = "litter"
	r.chronos("topic", "create", topic, "--partitions", "1", "--config", "retention.ms=1")
	l := startLoad(r.t, topic, client...)
	l.awaitProgress()
	l.stop()
	await(r.t, "retention has run", func() error {
		starts, err := kadm.NewClient(l.client).ListStartOffsets(r.t.Context(), topic)
		return errors.Join(err, expect(starts[topic][0].Offset > 0, "the topic starts at %v", starts))
	})
}

func expect(isTrue bool, format string, args ...any) error {
	if isTrue {
		return nil
	}
	return fmt.Errorf(format, args...)
}
