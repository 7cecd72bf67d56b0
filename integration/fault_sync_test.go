package integration

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	failPartitions = 4
	failAcksMin    = 300 // acknowledgements before the disk fails, and again after the next start
	exitMax        = time.Second
	// straceSlack is extra time for the exit, because strace stops the process at every system call.
	straceSlack = time.Second
)

// TestDiskErrorEndsTheServer injects errors into the system calls of a server under write load, one
// kind per subtest. The server must exit with an error, and must not acknowledge a record sent after
// the first failure. After a restart it must serve every acknowledged record.
func TestDiskErrorEndsTheServer(t *testing.T) {
	harness.Parallel(t)
	harness.NeedStrace(t)
	for name, calls := range map[string]string{
		"fdatasync EIO":    "fsync,fdatasync:error=EIO",
		"fdatasync ENOSPC": "fsync,fdatasync:error=ENOSPC",
		"pwrite EIO":       "pwrite64,pwritev,pwritev2:error=EIO",
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			diskErrorEndsTheServer(t, calls)
		})
	}
}

// TestMeasuredExitAfterADiskError also requires the exit within a second of the first failure.
func TestMeasuredExitAfterADiskError(t *testing.T) { TestDiskErrorEndsTheServer(t) }

func diskErrorEndsTheServer(t *testing.T, calls string) {
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), failPartitions)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	to := &faultLoad{stop: make(chan struct{})}
	var writers sync.WaitGroup
	for id := range 3 {
		cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic), kgo.MaxBufferedRecords(500),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(time.Millisecond))
		// Closing stop ends these goroutines; the wait group waits for them.
		writers.Go(func() { to.write(ctx, cl, id) })
	}
	to.await(ctx, t, failAcksMin)
	injection := harness.Inject(t, s.Process().Pid(), "", calls)
	code, exitedAt := s.AwaitExit(testenv.Patience)
	injection.End()
	first, ok, err := injection.First()
	if err != nil || !ok {
		t.Fatalf("no error was injected: %v", err)
	}
	if took := exitedAt.Sub(first); took > testenv.Limit(t, exitMax+straceSlack) {
		t.Errorf("the server ended %s after its disk had failed, %s at most", took, exitMax)
	}
	if code <= 0 {
		t.Errorf("exit code %d, want a positive code", code)
	}
	restarted := time.Now()
	s.Up()
	to.await(ctx, t, failAcksMin)
	close(to.stop)
	writers.Wait()
	acked, err := to.acks.result()
	if err != nil {
		t.Fatalf("a producer gave up: %v", err)
	}
	if late := to.ackedBetween(first, restarted); late > 0 {
		t.Errorf("%d records were sent after the disk had failed and acknowledged before the next start", late)
	}
	reads := readAll(t, s.Addr(), topic)
	t.Logf("%d acknowledged, %d read; ended %s after the first error", len(acked), len(reads), exitedAt.Sub(first))
	reportErrors(t, history.Lost(acked, reads), history.Duplicate(reads), history.Phantom(acked, reads),
		history.OutOfOrder(reads), history.Dense(reads))
}

// faultLoad is the state that the producers of one test share.
type faultLoad struct {
	acks ackTracker
	stop chan struct{}

	times struct {
		sync.Mutex
		spans []span
	}
}

// span is when a record was sent and when it was acknowledged.
type span struct{ sent, acked time.Time }

// await waits for n more acknowledgements.
func (to *faultLoad) await(ctx context.Context, t *testing.T, n int) {
	t.Helper()
	select {
	case <-to.acks.after(n):
	case <-ctx.Done():
		t.Fatalf("waiting for %d acknowledgements: %v", n, ctx.Err())
	}
}

// write produces numbers until it is told to stop, then flushes.
func (to *faultLoad) write(ctx context.Context, cl *kgo.Client, id int) {
	for number := 0; ctx.Err() == nil; number++ {
		select {
		case <-to.stop:
			_ = cl.Flush(ctx) // The produce callbacks report any failure.
			return
		default:
		}
		w := history.Write{
			Producer: id, Number: number,
			Partition: int32(number % failPartitions),
		}
		sent, promise := time.Now(), to.acks.promise(w)
		r := &kgo.Record{Partition: w.Partition, Value: valueOf(w, "padding")}
		cl.Produce(ctx, r, func(r *kgo.Record, err error) {
			if err == nil {
				to.times.Lock()
				to.times.spans = append(to.times.spans, span{sent, time.Now()})
				to.times.Unlock()
			}
			promise(r, err)
		})
	}
}

// ackedBetween counts records that were sent after one time and acknowledged before another.
func (to *faultLoad) ackedBetween(after, before time.Time) (n int) {
	to.times.Lock()
	defer to.times.Unlock()
	for _, s := range to.times.spans {
		if s.sent.After(after) && s.acked.Before(before) {
			n++
		}
	}
	return n
}

// Parameters of TestMeasuredSlowSyncs.
const (
	slowSync       = 100 * time.Millisecond
	slowProducers  = 8
	slowRecords    = 60 // per producer
	slowValueBytes = 512 << 10
	slowGrowthMax  = 128 << 20 // resident memory
)

// TestMeasuredSlowSyncs delays every fdatasync while producers send at full rate. The producers must be
// slowed down, and the server's memory must not grow with the backlog.
func TestMeasuredSlowSyncs(t *testing.T) {
	harness.NeedStrace(t)
	s := harness.Start(t, harness.Options{Args: smallCache})
	topic := createTopic(t, s.Addr(), failPartitions)
	produceSync(t, newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic)), &kgo.Record{Value: []byte("warm")})
	before, err := harness.Resident(s.Process().Pid())
	if err != nil {
		t.Fatal(err)
	}
	harness.Inject(t, s.Process().Pid(), "", fmt.Sprintf("fsync,fdatasync:delay_enter=%d", slowSync.Microseconds()))
	latencies := make([][]time.Duration, slowProducers)
	var writers sync.WaitGroup
	for id := range slowProducers {
		cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
		// Each goroutine ends when its records are sent; the wait group waits for them.
		writers.Go(func() { latencies[id] = sendAndTime(t, cl, int32(id%failPartitions)) })
	}
	writers.Wait()
	peak, err := harness.Peak(s.Process().Pid())
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
	if len(all) != slowProducers*slowRecords {
		t.Fatalf("%d records acknowledged, %d sent", len(all), slowProducers*slowRecords)
	}
	t.Logf("latency %s to %s; resident %d MiB, at most %d MiB", all[0], all[len(all)-1], before>>20, peak>>20)
	if all[0] < slowSync {
		t.Errorf("a response arrived after %s, but an fdatasync takes %s", all[0], slowSync)
	}
	if peak-before > slowGrowthMax {
		t.Errorf("resident memory grew from %d to %d MiB", before>>20, peak>>20)
	}
}

// sendAndTime produces records without pauses and returns the latency of each.
func sendAndTime(t *testing.T, cl *kgo.Client, partition int32) []time.Duration {
	var mu sync.Mutex
	var took []time.Duration
	for range slowRecords {
		sent := time.Now()
		r := &kgo.Record{Partition: partition, Value: make([]byte, slowValueBytes)}
		cl.Produce(context.Background(), r, func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				t.Errorf("produce to a slow disk: %v", err)
			}
			took = append(took, time.Since(sent))
		})
	}
	if err := cl.Flush(context.Background()); err != nil {
		t.Errorf("produce to a slow disk: %v", err)
	}
	return took
}
