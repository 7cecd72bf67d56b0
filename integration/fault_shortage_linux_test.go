package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/history"
)

const (
	steadyProducers = 4                     // two to a partition
	steadyRecords   = 20                    // in a round, every other one scheduled
	steadyPause     = 10 * time.Millisecond // between rounds, so that the load fits the disk
	steadyDelay     = 200 * time.Millisecond
	// steadyStall is how long a producer is without an acknowledgement before it counts as held up.
	steadyStall = 2 * time.Second
)

// TestShortageUnderLoad takes the disk's room, and then all file handles, from a server at work and
// gives them back: the log says what was missing, all goes on by itself, no producer's user sees an
// error, and each record is there once.
func TestShortageUnderLoad(t *testing.T) {
	t.Parallel()
	disk := harness.NewSmallDisk(t, smallDiskBytes)
	s := harness.Start(t, harness.Options{DataDir: filepath.Join(disk.Dir, "data")})
	// Small segments, so that the load needs new files all the time.
	topic := createTopic(t, s.Addr(), steadyProducers/2, "internal.segment.bytes", "65536")
	load := startSteadyLoad(t, s.Addr(), topic)
	load.awaitRounds(t)

	disk.Leave(0)
	awaitLog(t, s, "the disk is full")
	load.awaitStall(t)
	disk.DropBallast()
	t.Logf("all producers go on %v after the room is back", load.awaitRounds(t))

	before := limitHandles(t, s, 0)
	awaitLog(t, s, "too many open files")
	load.awaitStall(t)
	limitHandles(t, s, before)
	t.Logf("all producers go on %v after the handles are back", load.awaitRounds(t))

	load.stop()
	acked := slices.Concat(load.acked[:]...)
	check := func() {
		var reads []history.Read
		for _, r := range consume(t, s.Addr(), topic, len(acked)) {
			reads = append(reads, readOf(t, r))
		}
		judge(t, history.Lost(acked, reads), history.Duplicate(reads), history.Phantom(acked, reads),
			history.Early(reads), history.Dense(reads))
	}
	began := time.Now()
	check()
	t.Logf("all %d records are delivered and read %v later", len(acked), time.Since(began))
	s.Kill()
	s.Up()
	check()
}

// limitHandles sets how many files a running server may have open, and returns what it was.
func limitHandles(t *testing.T, s *harness.Server, n uint64) uint64 {
	t.Helper()
	var old unix.Rlimit
	pid := s.Process().Pid()
	err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &old)
	if err == nil {
		err = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: old.Max}, nil)
	}
	if err != nil {
		t.Fatalf("limit the server to %d files: %v", n, err)
	}
	return old.Cur
}

// steadyLoad is idempotent producers that write until stop.
type steadyLoad struct {
	stop  func()
	acked [steadyProducers][]history.Write // to be read after stop
	// begun is when the last round that was acknowledged had begun, in Unix ms.
	begun [steadyProducers]atomic.Int64
}

func startSteadyLoad(t *testing.T, addr, topic string) *steadyLoad {
	running, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	l := &steadyLoad{stop: func() { cancel(); all.Wait() }}
	t.Cleanup(l.stop) // After the clients are closed, which ends a round that hangs.
	ctx := testContext(t)
	for i := range steadyProducers {
		c := newClient(t, addr, kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
		all.Go(func() {
			for pace := time.Tick(steadyPause); running.Err() == nil; <-pace {
				if err := l.round(ctx, c, i); err != nil {
					t.Errorf("producer %d: %v", i, err)
					return
				}
			}
		})
	}
	return l
}

func (l *steadyLoad) round(ctx context.Context, c *kgo.Client, producer int) error {
	now, writes := time.Now(), l.acked[producer]
	var records []*kgo.Record
	for i := range steadyRecords {
		r := &kgo.Record{Partition: int32(producer / 2)}
		w := history.Write{Key: history.Key{Producer: producer, Number: len(writes)}, Partition: r.Partition}
		if i%2 == 1 {
			w.DueMs = now.Add(steadyDelay).UnixMilli()
			r.Headers = []kgo.RecordHeader{{Key: headerTs, Value: fmt.Append(nil, w.DueMs)}}
		}
		r.Value = valueOf(w, strings.Repeat("x", 200))
		writes, records = append(writes, w), append(records, r)
	}
	if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	l.acked[producer] = writes
	l.begun[producer].Store(now.UnixMilli())
	return nil
}

// slowest is when the producer that is furthest behind began its last whole round.
func (l *steadyLoad) slowest() time.Time {
	at := l.begun[0].Load()
	for i := range l.begun {
		at = min(at, l.begun[i].Load())
	}
	return time.UnixMilli(at)
}

// awaitRounds returns how long it takes until each producer has had a new round acknowledged. It
// waits on until schedules fall due again, so that what comes next meets deliveries, too.
func (l *steadyLoad) awaitRounds(t *testing.T) time.Duration {
	t.Helper()
	beyond := func(at time.Time) {
		await(t, "all producers to go on", func() (string, bool) {
			return l.slowest().String(), l.slowest().After(at)
		})
	}
	began := time.Now()
	beyond(began)
	took := time.Since(began)
	beyond(time.Now().Add(2 * steadyDelay))
	return took
}

// awaitStall makes sure that the shortage is felt.
func (l *steadyLoad) awaitStall(t *testing.T) {
	t.Helper()
	await(t, "a producer to be held up", func() (string, bool) {
		return l.slowest().String(), time.Since(l.slowest()) > steadyStall
	})
}
