package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// fixture is a server in the test's process.
type fixture struct {
	t     *testing.T
	addr  string
	admin *kadm.Client
	clock clock.Clock // the command's clock
}

func start(t *testing.T) *fixture {
	t.Helper()
	kafka, kafkaErr := net.Listen("tcp", "127.0.0.1:0")
	web, webErr := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(kafkaErr, webErr); err != nil {
		t.Fatal(err)
	}
	o := server.Options{Config: config.Default(), KafkaListener: kafka, HTTPListener: web}
	o.Config.DataDir, o.Config.JournalBytes = t.TempDir(), 16<<20
	s, err := server.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return &fixture{t: t, addr: kafka.Addr().String(), admin: kadm.NewClient(client), clock: clock.Real()}
}

func (f *fixture) run(ctx context.Context, line string) (stdout, stderr string, err error) {
	var out, notices bytes.Buffer
	cmd := New(f.clock)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetOut(&out)
	cmd.SetErr(&notices)
	cmd.SetArgs(append(strings.Fields(line), "--bootstrap", f.addr))
	err = cmd.ExecuteContext(ctx)
	return out.String(), notices.String(), err
}

// report runs a command that must print a report, and must fail with wantErr unless that is empty.
func (f *fixture) report(line, wantErr string) (r report) {
	f.t.Helper()
	out, _, err := f.run(f.t.Context(), line+" -o json")
	if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
		f.t.Fatalf("%s returned %v, want %q", line, err, wantErr)
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		f.t.Fatalf("%s printed %q: %v", line, out, err)
	}
	return r
}

func (f *fixture) create(topic string, configs map[string]*string) {
	f.t.Helper()
	if _, err := f.admin.CreateTopic(f.t.Context(), 2, 1, configs, topic); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) wantTopics(want ...string) {
	f.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(f.addr)) // A new client has no cached metadata.
	if err != nil {
		f.t.Fatal(err)
	}
	defer client.Close()
	topics, err := kadm.NewClient(client).ListTopics(f.t.Context())
	if err != nil || !slices.Equal(topics.Names(), want) {
		f.t.Errorf("the topics are %q (%v), want %q", topics.Names(), err, want)
	}
}

func TestWorkloadsOnATemporaryTopic(t *testing.T) {
	f := start(t)
	check := func(r report, rate *throughput, p *percentiles, records int64) {
		t.Helper()
		if rate.Records != records || rate.RecordsPerSecond <= 0 || *r.Faults != (faults{}) ||
			p.Max <= 0 || !slices.IsSorted([]float64{p.P50, p.P99, p.P999, p.Max}) {
			t.Errorf("%s: got %v, %v and %+v, want %d records", r.Benchmark, rate, p, *r.Faults, records)
		}
	}
	r := f.report("produce -n 300 --partitions 3 --size 1KiB", "")
	check(r, r.Produced, r.Latency, 300)
	if r.Partitions != 3 || r.ValueBytes != 1024 {
		t.Errorf("got %d partitions and values of %d bytes, want 3 and 1024", r.Partitions, r.ValueBytes)
	}
	r = f.report("produce --rate 1000 --duration 50ms", "")
	check(r, r.Produced, r.Latency, 50)
	if r.Produced.Seconds < 0.049 {
		t.Errorf("50 records at 1000 a second took %vs", r.Produced.Seconds)
	}
	if r = f.report("produce --duration 5ms", ""); r.Produced.Records == 0 || r.Produced.Seconds < 0.005 {
		t.Errorf("a run of 5ms produced %v", r.Produced)
	}
	r = f.report("consume -n 300 --partitions 2", "")
	check(r, r.Consumed, r.Poll, 300)
	r = f.report("schedule -n 100 --rate 2000 --in 100ms --partitions 2", "")
	check(r, r.Delivered, r.Lateness, 100)

	out, notices, err := f.run(t.Context(), "schedule -n 10 --rate 0 --in 0s")
	for _, want := range []string{
		"accepted    10 records in ", "p99.9 ", "0 lost, 0 duplicated, 0 early",
		"this machine's clock with the server's", "10 records were accepted after their due time",
	} {
		if err != nil || !strings.Contains(out+notices, want) {
			t.Errorf("the output lacks %q (%v):\n%s%s", want, err, out, notices)
		}
	}
	f.wantTopics()
}

func TestScatteredDeliversAPartOfItsRecords(t *testing.T) {
	f := start(t)
	r := f.report("schedule --scattered -n 300 --in 0s", "")
	if r.Accepted.Records != 300 || r.Delivered.Records != 30 || r.Partitions != 12 || r.ValueBytes != 1024 {
		t.Errorf("got %+v, want 30 of 300 records of 1 KiB in 12 partitions", r)
	}
	r = f.report("schedule --scattered -n 300 --in 0s --duration 7ms --partitions 1 --size 5", "")
	if r.Accepted.Records != 300 || r.Delivered.Records != 70 || r.Partitions != 1 || r.ValueBytes != 5 {
		t.Errorf("got %+v, want 70 of 300 records of 5 bytes in 1 partition", r)
	}
	f.wantTopics()
}

func TestARecordDueAfterTheRunDoesNotHideALoss(t *testing.T) {
	counts := &tally{want: 1, later: 9, isSoon: func(i int) bool { return i == 0 }}
	counts.add(&kgo.Record{Key: stamp{sequence: 9}.encode()}, time.Time{})
	if got := *counts.faults(); got != (faults{Lost: 1, Early: 1}) {
		t.Errorf("got %+v, want one lost and one early record", got)
	}
}

func TestAnExistingTopicIsKept(t *testing.T) {
	f := start(t)
	f.create("orders", nil)
	if _, _, err := f.run(t.Context(), "consume -t orders"); !strings.Contains(fmt.Sprint(err), "has no records") {
		t.Errorf("an empty topic returned %v", err)
	}
	if _, _, err := f.run(t.Context(), "produce -t typo"); !strings.Contains(fmt.Sprint(err), "does not exist") {
		t.Errorf("an unknown topic returned %v", err)
	}
	f.report("produce -t orders -n 40", "")
	f.report("schedule -t orders -n 20 --in 50ms", "")
	for line, want := range map[string]int64{"consume -t orders": 60, "consume -t orders -n 7": 7} {
		if r := f.report(line, ""); r.Consumed.Records != want || r.ValueBytes != 100 {
			t.Errorf("%s consumed %v of %d bytes, want %d records", line, r.Consumed, r.ValueBytes, want)
		}
	}
	f.wantTopics("orders")
}

// shiftedClock is a clock whose wall time is ahead.
type shiftedClock struct {
	clock.Clock
	ahead time.Duration
}

func (c shiftedClock) Now() time.Time { return c.Clock.Now().Add(c.ahead) }

func TestEarlyAndLostRecordsFailTheCommand(t *testing.T) {
	f := start(t)
	f.create("plain", map[string]*string{"chronos.schedule.enable": new("false")})
	if r := f.report("schedule -t plain -n 5 --in 1h", "5 records arrived early"); *r.Faults != (faults{Early: 5}) {
		t.Errorf("got %+v, want 5 early records", *r.Faults)
	}
	// The server keeps the records for an hour longer than the command expects.
	f.clock = shiftedClock{clock.Real(), time.Hour}
	if r := f.report("schedule -n 5 --in 0s --timeout 2s", "5 acknowledged records did not"); r.Faults.Lost != 5 {
		t.Errorf("got %+v, want 5 lost records", *r.Faults)
	}
	f.wantTopics("plain")
}

func TestARejectedRecordFailsTheCommand(t *testing.T) {
	f := start(t)
	f.create("small", map[string]*string{"max.message.bytes": new("1000")})
	_, _, err := f.run(t.Context(), "produce -t small --size 2KiB --duration 1h")
	if !strings.Contains(fmt.Sprint(err), "MESSAGE_TOO_LARGE") {
		t.Errorf("got %v, want the server's error", err)
	}
}

// interruptingClock calls interrupt when the command computes the first due time.
type interruptingClock struct {
	clock.Clock
	interrupt func()
}

func (c interruptingClock) Now() time.Time {
	c.interrupt()
	return c.Clock.Now()
}

func TestAnInterruptDeletesTheTemporaryTopic(t *testing.T) {
	f := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.clock = interruptingClock{clock.Real(), cancel}
	if out, _, err := f.run(ctx, "schedule --in 1h"); out != "" || fmt.Sprint(err) != "the benchmark was interrupted" {
		t.Errorf("got %q and %v", out, err)
	}
	f.wantTopics()
}

func TestFlagsWithoutEffectAreRejected(t *testing.T) {
	f := start(t)
	for _, line := range []string{
		"produce -t a --partitions 2", "consume -t a --size 1", "schedule --rate 0 --duration 1s", "produce a",
		"schedule -t a --scattered",
	} {
		var usageErr *usage.Error
		if _, _, err := f.run(t.Context(), line); !errors.As(err, &usageErr) {
			t.Errorf("%s returned %v, want a usage error", line, err)
		}
	}
}

func TestTallyFindsDuplicatesAndIgnoresOtherRecords(t *testing.T) {
	counts := &tally{run: 1, want: 3}
	for _, key := range [][]byte{
		stamp{run: 1}.encode(), stamp{run: 1, sequence: 2}.encode(), stamp{run: 1}.encode(),
		stamp{run: 2, sequence: 1}.encode(), stamp{run: 1, sequence: 3}.encode(), nil,
	} {
		counts.add(&kgo.Record{Key: key}, time.Time{})
	}
	if got := *counts.faults(); got != (faults{Lost: 1, Duplicated: 1}) {
		t.Errorf("got %+v, want one lost and one duplicated record", got)
	}
	if err := (&report{Faults: &faults{Duplicated: 1}}).verdict(time.Second); err == nil {
		t.Error("a duplicate does not fail the command")
	}
}

func TestPacedLatencyIncludesAStallOfTheSender(t *testing.T) {
	c := clock.NewManual(time.UnixMilli(1_800_000_000_000))
	s := &sender{run: &run{clock: c}, pace: 10}
	s.began = s.run.now()
	c.Advance(time.Second)
	var record kgo.Record
	if err := s.prepare(t.Context(), 1, &record); err != nil {
		t.Fatal(err)
	}
	s.acknowledged(&record)
	if got := s.latency.Quantile(1); got != 900*time.Millisecond {
		t.Errorf("a record that was planned for 100ms and sent at 1s has a latency of %v", got)
	}
}
