package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
)

const (
	stepMax = 5 * time.Minute
	// Each partition gets a plain record, a record that is due soon, and a record that stays pending
	// for the entire run.
	recordsEach = 3
	late        = time.Hour
)

// scaleTest runs a server with many partitions, all with pending records, under a low file
// descriptor limit.
type scaleTest struct {
	topics, partitions int32 // partitions is per topic
	files              int
	soon               time.Duration // delay of the records that are due soon

	target
	process *harness.Process
	client  *kgo.Client     // creates topics and produces
	rounds  int             // calls of write so far
	written []history.Write // excludes the records that stay pending
}

// partitionsScenario returns the scenario with ten times the usual number of partitions.
func partitionsScenario() scenario {
	e := scaleTest{topics: 20, partitions: 1000, files: 4096, soon: 10 * time.Second}
	return scenario{
		name: "partitions",
		about: "20,000 partitions with schedules and 4,096 file descriptors: create, write, read, " +
			"restart",
		steps: e.run,
	}
}

// run executes the steps in order and prints the duration and peak memory of each.
func (e *scaleTest) run(ctx context.Context, out io.Writer, secure bool) (err error) {
	dir, err := os.MkdirTemp("", "chronos-guard-")
	if err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	e.target, err = newTarget(dir, e.files, secure)
	if err != nil {
		return err
	}
	if err := e.start(ctx); err != nil {
		return err
	}
	defer func() { e.process.Kill() }()
	if err := e.createUser(ctx); err != nil {
		return err
	}
	e.client, err = e.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return fmt.Errorf("make a client: %w", err)
	}
	defer e.client.Close()
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"create", e.create},
		{"write", e.write},
		{"read and deliver", e.read},
		{"stop", func(context.Context) error { return e.process.Stop() }},
		{"start", e.start},
		{"count pending", e.count},
		{"write again", e.write},
		{"read again", e.read},
	} {
		stepping, cancel := context.WithTimeout(ctx, stepMax)
		began := time.Now()
		err := step.do(stepping)
		cancel()
		resident, _ := harness.Peak(e.process.Pid()) // 0 if the process has exited
		fmt.Fprintf(out, "  %-18s %7.1f s %5d MB\n", step.name, time.Since(began).Seconds(), resident>>20)
		if err != nil {
			return fmt.Errorf("%s: %w; the server's last line: %s", step.name, err,
				lastLine(e.process.Logs()))
		}
	}
	return nil
}

func (e *scaleTest) start(context.Context) error {
	p, err := e.launch.Start()
	if err == nil {
		e.process = p // After a failed start, keep the old process for its logs.
	}
	return err
}

const topicPrefix = "estate-"

func topicName(i int32) string { return topicPrefix + strconv.Itoa(int(i)) }

func (e *scaleTest) create(ctx context.Context) error {
	for i := range e.topics {
		_, err := kadm.NewClient(e.client).CreateTopic(ctx, e.partitions, 1, nil, topicName(i))
		if err != nil {
			return fmt.Errorf("topic %d of %d: %w", i+1, e.topics, err)
		}
	}
	return nil
}

// write fills every partition. Partitions are numbered over all topics.
func (e *scaleTest) write(ctx context.Context) error {
	now := time.Now()
	dues := [recordsEach]int64{0, now.Add(e.soon).UnixMilli(), now.Add(late).UnixMilli()}
	var mu sync.Mutex
	var errs []error
	e.rounds++
	for n := 0; n < int(e.topics*e.partitions)*recordsEach && ctx.Err() == nil; n++ {
		w := history.Write{
			Producer: e.rounds, Number: n, Partition: int32(n / recordsEach),
			DueMs: dues[n%recordsEach],
		}
		r := &kgo.Record{
			Topic: topicName(w.Partition / e.partitions), Partition: w.Partition % e.partitions,
			Value: fmt.Appendf(nil, "%d %d %d", w.Producer, w.Number, w.DueMs),
		}
		if w.DueMs != 0 {
			r.Headers = []kgo.RecordHeader{{
				Key: "chronos-schedule-ts", Value: strconv.AppendInt(nil, w.DueMs, 10),
			}}
		}
		e.client.Produce(ctx, r, func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs[:min(len(errs), 1)], err) // keep only the first and last error
				return
			}
			if w.DueMs != dues[recordsEach-1] {
				e.written = append(e.written, w)
			}
		})
	}
	errs = append(errs, e.client.Flush(ctx))
	return errors.Join(errs...)
}

// count checks that the number of pending records equals the number of partitions.
func (e *scaleTest) count(context.Context) error {
	metrics, err := e.launch.Scrape()
	if err != nil {
		return err
	}
	pending, err := metrics.Sum("chronos_pending_records")
	if err == nil && pending != float64(e.topics*e.partitions) {
		err = fmt.Errorf("%.0f records are pending, want %d", pending, e.topics*e.partitions)
	}
	return err
}

// read consumes all topics from the start. It checks that each record in e.written arrives exactly
// once and not early.
func (e *scaleTest) read(ctx context.Context) error {
	names := make([]string, e.topics)
	for i := range names {
		names[i] = topicName(int32(i))
	}
	cl, err := e.newClient(kgo.ConsumeTopics(names...),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return fmt.Errorf("make a consumer: %w", err)
	}
	defer cl.Close()
	var reads []history.Read
	for len(reads) < len(e.written) && ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		at := time.Now().UnixMilli()
		for _, r := range fetches.Records() {
			topic, err := strconv.Atoi(strings.TrimPrefix(r.Topic, topicPrefix))
			if err != nil {
				return fmt.Errorf("a record of topic %s: %w", r.Topic, err)
			}
			read := history.Read{
				Partition: int32(topic)*e.partitions + r.Partition, Offset: r.Offset,
				StampMs: r.Timestamp.UnixMilli(), ArrivedMs: at,
			}
			_, err = fmt.Sscan(string(r.Value), &read.Producer, &read.Number, &read.DueMs)
			if err != nil {
				return fmt.Errorf("unexpected record %.40q: %w", r.Value, err)
			}
			reads = append(reads, read)
		}
	}
	return errors.Join(history.Lost(e.written, reads), history.Duplicate(reads),
		history.Phantom(e.written, reads), history.Early(reads), history.Dense(reads))
}
