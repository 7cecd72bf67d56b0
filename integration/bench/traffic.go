package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// trafficArgument, as the first argument, makes this program generate steady traffic.
const trafficArgument = "traffic"

// The default rate and the value size of steady traffic.
const (
	trafficRate  = 1000 // records per second
	trafficBytes = 100
)

// timing holds a record's planned send time, and the delay until it was acknowledged or consumed.
type timing struct {
	At   int64         `json:"at"` // Unix ns
	Took time.Duration `json:"took"`
}

// timings is the output of a traffic process.
type timings struct {
	Acked    []timing `json:"acked"`
	Received []timing `json:"received"`
}

// check fails if a record arrived early or twice. The traffic process itself fails if one is lost.
func (m timings) check() error {
	seen := make(map[int64]bool, len(m.Received))
	for _, r := range m.Received {
		if r.Took < 0 {
			return fmt.Errorf("a record of the steady traffic arrived %s early", -r.Took)
		} else if seen[r.At] {
			return errors.New("a record of the steady traffic arrived twice")
		}
		seen[r.At] = true
	}
	return nil
}

// trafficMain produces to a topic at a steady rate and consumes from it, until stdin is closed. Its
// arguments are a Kafka address, the topic, the rate and a delay. It prints one line when it is
// ready, and the timings at the end. Latency is measured from the planned send time, so a stall
// counts for every record that it delays. With a delay other than 0, the records are scheduled, and
// their arrival is measured from the due time.
func trafficMain(args []string) error {
	if len(args) != 4 {
		return fmt.Errorf("want a Kafka address, a topic, a rate and a delay, got %q", args)
	}
	delay, err := time.ParseDuration(args[3])
	if err != nil {
		return err
	}
	rate, err := strconv.Atoi(args[2])
	if err != nil || rate < 1 {
		return fmt.Errorf("the rate %q is not a positive integer", args[2])
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	t := &target{addr: args[0]}
	cl, err := t.client(kgo.DefaultProduceTopic(args[1]), kgo.ConsumeTopics(args[1]),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	closed := make(chan struct{})
	// The goroutine ends when the parent closes stdin or exits.
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()
	tr := &traffic{cl: cl, step: time.Second / time.Duration(rate), delay: delay}
	if err := tr.begin(ctx); err != nil {
		return err
	}
	if err := json.NewEncoder(os.Stdout).Encode("ready"); err != nil {
		return fmt.Errorf("report readiness: %w", err)
	}
	sent, err := tr.pace(ctx, closed)
	if err := errors.Join(err, cl.Flush(ctx)); err != nil {
		return err
	}
	if err := tr.receive(ctx, sent); err != nil {
		return err
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.mu.failed != nil {
		return fmt.Errorf("produce: %w", tr.mu.failed)
	}
	return json.NewEncoder(os.Stdout).Encode(tr.mu.timings)
}

// traffic is one producer and one consumer.
type traffic struct {
	cl    *kgo.Client
	step  time.Duration // interval between records
	delay time.Duration // from sending a record to its due time; 0 if it is not scheduled
	mu    struct {
		sync.Mutex
		timings
		failed error
	}
	reading sync.WaitGroup
}

// begin produces untimed records until one is consumed. The consumer starts at the end of the log,
// so this ensures that it misses no timed record.
func (tr *traffic) begin(ctx context.Context) error {
	const beginMax, every = time.Minute, 20 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, beginMax)
	defer cancel()
	for {
		if err := tr.cl.ProduceSync(ctx, trafficRecord(time.Time{})).FirstErr(); err != nil {
			return err
		}
		poll, stop := context.WithTimeout(ctx, every)
		fetches := tr.cl.PollFetches(poll)
		stop()
		if fetches.NumRecords() > 0 {
			return nil
		}
		if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

func trafficRecord(at time.Time) *kgo.Record {
	value := make([]byte, trafficBytes)
	if !at.IsZero() {
		binary.BigEndian.PutUint64(value, uint64(at.UnixNano()))
	}
	return &kgo.Record{Value: value}
}

// record returns the record to send at the given time.
func (tr *traffic) record(at time.Time) *kgo.Record {
	if tr.delay == 0 {
		return trafficRecord(at)
	}
	due := at.Add(tr.delay).Truncate(time.Millisecond)
	r := trafficRecord(due)
	r.Headers = load.DueHeader(due.UnixMilli())
	return r
}

// pace produces and consumes until the channel is closed, and returns the number of records sent.
func (tr *traffic) pace(ctx context.Context, closed <-chan struct{}) (sent int, err error) {
	poll, stop := context.WithCancel(ctx)
	// The deferred calls below stop this goroutine and wait for it.
	tr.reading.Go(func() {
		for poll.Err() == nil {
			tr.observe(tr.cl.PollFetches(poll))
		}
	})
	defer tr.reading.Wait()
	defer stop()
	for next := time.Now(); ; next = next.Add(tr.step) {
		select {
		case <-closed:
			return sent, nil
		default:
		}
		if err := sleepUntil(next); err != nil {
			return sent, err
		}
		tr.cl.Produce(ctx, tr.record(next), func(_ *kgo.Record, err error) {
			took := time.Since(next)
			tr.mu.Lock()
			defer tr.mu.Unlock()
			if err != nil {
				tr.mu.failed = err
				return
			}
			tr.mu.Acked = append(tr.mu.Acked, timing{At: next.UnixNano(), Took: took})
		})
		sent++
	}
}

// receive consumes until all sent records have arrived.
func (tr *traffic) receive(ctx context.Context, sent int) error {
	const timeout = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for tr.received() < sent {
		fetches := tr.cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("%d of %d records consumed: %w", tr.received(), sent, err)
		}
		tr.observe(fetches)
	}
	return nil
}

func (tr *traffic) received() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.mu.Received)
}

func (tr *traffic) observe(fetches kgo.Fetches) {
	now := time.Now().UnixNano()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for it := fetches.RecordIter(); !it.Done(); {
		if at := int64(binary.BigEndian.Uint64(it.Next().Value)); at != 0 {
			m := timing{At: at, Took: time.Duration(now - at)}
			tr.mu.Received = append(tr.mu.Received, m)
		}
	}
}

// clientProcess is a child process that generates load until its stdin is closed.
type clientProcess struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	stderr *bytes.Buffer
}

// startClient starts a client process and waits until it is ready.
func startClient(ctx context.Context, binary string, args ...string) (*clientProcess, error) {
	b := &clientProcess{cmd: exec.CommandContext(ctx, binary, args...), stderr: &bytes.Buffer{}}
	b.cmd.Stderr = b.stderr
	var err error
	b.in, err = b.cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("start traffic: %w", err)
	}
	out, err := b.cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start traffic: %w", err)
	}
	b.out = bufio.NewReader(out)
	if err := b.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start traffic: %w", err)
	}
	if _, err := b.out.ReadString('\n'); err != nil {
		return nil, errors.Join(fmt.Errorf("the traffic process did not start: %w\n%s", err, b.stderr),
			b.abandon())
	}
	return b, nil
}

// abandon kills the process and discards its results.
func (b *clientProcess) abandon() error {
	_ = b.cmd.Process.Kill() // The process may have exited already.
	_ = b.cmd.Wait()         // Wait would only report the kill.
	return nil
}

// end stops the process and returns its timings.
func (b *clientProcess) end() (m timings, err error) {
	if err := b.in.Close(); err != nil {
		return m, errors.Join(fmt.Errorf("end traffic: %w", err), b.abandon())
	}
	raw, err := io.ReadAll(b.out)
	if err = errors.Join(err, b.cmd.Wait()); err != nil {
		return m, fmt.Errorf("traffic: %w\n%s", err, b.stderr)
	}
	if err := json.Unmarshal(raw, &m); err != nil {
		return m, fmt.Errorf("decode the output of the traffic process: %w", err)
	}
	return m, nil
}

// between summarizes the records with a planned send time in [from, to). It returns false if there
// are none.
func between(all []timing, from, to time.Time) (latencyStats, bool) {
	var took []time.Duration
	for _, m := range all {
		if m.At >= from.UnixNano() && m.At < to.UnixNano() {
			took = append(took, m.Took)
		}
	}
	if len(took) == 0 {
		return latencyStats{}, false
	}
	slices.Sort(took)
	return summarize(took), true
}

// startTraffic starts steady traffic on a new topic.
func startTraffic(ctx context.Context, t *target, rate int) (*clientProcess, error) {
	return startDelayedTraffic(ctx, t, rate, 0)
}

// startDelayedTraffic is like startTraffic, but schedules each record with the given delay.
func startDelayedTraffic(
	ctx context.Context, t *target, rate int, delay time.Duration,
) (*clientProcess, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	return startClient(ctx, self, trafficArgument, t.addr, topic, strconv.Itoa(rate), delay.String())
}

// runSteady measures the latency from producer to consumer at the given records per second.
func (b *bench) runSteady(ctx context.Context, t *target, rate int) error {
	traffic, err := startTraffic(ctx, t, rate)
	if err != nil {
		return err
	}
	began := time.Now()
	before, beforeErr := harness.CPU(traffic.cmd.Process.Pid)
	warmErr := wait(ctx, b.warmUp())
	s, err := measureNow(ctx, t.procUsage, b.length(), func() float64 { return 0 })
	to := time.Now()
	after, afterErr := harness.CPU(traffic.cmd.Process.Pid)
	m, endErr := traffic.end()
	if err = errors.Join(err, warmErr, beforeErr, afterErr, endErr); err != nil {
		return err
	}
	// The client process was sampled over the warm-up too, so scale its CPU time to the run.
	cores := (after - before).Seconds() / to.Sub(began).Seconds()
	s.used.client = time.Duration(cores * float64(s.used.wall))
	late, ok := between(m.Received, to.Add(-s.elapsed), to)
	if !ok {
		return errors.New("no record was produced")
	}
	b.recordLatency(late)
	b.recordCPU(s.used, float64(late.records))
	b.recordUsage(s.used)
	return nil
}

// runSteadyBesideIdle is runSteady on a server that also has many idle partitions.
func (b *bench) runSteadyBesideIdle(ctx context.Context, t *target) error {
	if _, err := b.newWarmTopic(ctx, t, b.cluster.beside); err != nil {
		return err
	}
	if _, err := awaitQuiet(ctx, 4*b.length()); err != nil {
		return err
	}
	return b.runSteady(ctx, t, trafficRate)
}
