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

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	steadyProducers = 4                     // two per partition
	steadyRecords   = 20                    // per round; every other record is scheduled
	steadyPause     = 10 * time.Millisecond // between rounds, so that the load fits the disk
	steadyDelay     = 200 * time.Millisecond
	// steadyStall is how long a producer must go without an acknowledgement to count as stalled.
	steadyStall = 2 * time.Second
)

// TestShortageUnderLoad temporarily takes away first the disk space and then all file descriptors
// of a server under load. The server must log each shortage and recover by itself. No produce call
// may fail, and each record must be stored exactly once.
func TestShortageUnderLoad(t *testing.T) {
	harness.Parallel(t)
	disk := harness.NewSmallDisk(t, smallDiskBytes)
	s := harness.Start(t, harness.Options{DataDir: filepath.Join(disk.Dir, "data")})
	// Small segments, so that the load needs new files all the time.
	topic := createTopic(t, s.Addr(), steadyProducers/2, "internal.segment.bytes", "65536")
	load := startSteadyLoad(t, s.Addr(), topic)
	load.awaitRounds(t)

	fillDisk(t, s, disk)
	awaitLog(t, s, "the disk is full")
	load.awaitStall(t)
	disk.DropBallast()
	t.Logf("all producers resumed %v after disk space was freed", load.awaitRounds(t))

	before := limitFDs(t, s, 0)
	awaitLog(t, s, "too many open files")
	load.awaitStall(t)
	limitFDs(t, s, before)
	t.Logf("all producers resumed %v after the file descriptor limit was restored", load.awaitRounds(t))

	load.stop()
	acked := slices.Concat(load.acked[:]...)
	check := func() {
		var reads []history.Read
		for _, r := range consume(t, s.Addr(), topic, len(acked)) {
			reads = append(reads, readOf(t, r))
		}
		reportErrors(t, history.Lost(acked, reads), history.Duplicate(reads), history.Phantom(acked, reads),
			history.Early(reads), history.Dense(reads))
	}
	began := time.Now()
	check()
	t.Logf("all %d records are delivered and read %v later", len(acked), time.Since(began))
	s.Kill()
	s.Up()
	check()
}

// limitFDs sets the file descriptor limit of a running server and returns the previous limit.
func limitFDs(t *testing.T, s *harness.Server, n uint64) uint64 {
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

// steadyLoad is a set of idempotent producers that write until stop is called.
type steadyLoad struct {
	stop  func()
	acked [steadyProducers][]history.Write // read only after stop
	// roundStart is the start time of each producer's last acknowledged round, in Unix ms.
	roundStart [steadyProducers]atomic.Int64
}

func startSteadyLoad(t *testing.T, addr, topic string) *steadyLoad {
	running, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	l := &steadyLoad{stop: func() { cancel(); all.Wait() }}
	t.Cleanup(l.stop) // This runs after the clients close, which unblocks a hung round.
	for i := range steadyProducers {
		c := newClient(t, addr, kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
		all.Go(func() {
			for pace := time.Tick(steadyPause); running.Err() == nil; <-pace {
				if err := l.round(t.Context(), c, i); err != nil {
					t.Errorf("producer %d: %v", i, err)
					return
				}
			}
		})
	}
	return l
}

func (l *steadyLoad) round(ctx context.Context, c *kgo.Client, producer int) error {
	// Each round has its own deadline, because the load lasts for many waits.
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	now, writes := time.Now(), l.acked[producer]
	var records []*kgo.Record
	for i := range steadyRecords {
		r := &kgo.Record{Partition: int32(producer / 2)}
		w := history.Write{Producer: producer, Number: len(writes), Partition: r.Partition}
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
	l.roundStart[producer].Store(now.UnixMilli())
	return nil
}

// slowest returns the start time of the last completed round of the producer that is furthest
// behind.
func (l *steadyLoad) slowest() time.Time {
	at := l.roundStart[0].Load()
	for i := range l.roundStart {
		at = min(at, l.roundStart[i].Load())
	}
	return time.UnixMilli(at)
}

// awaitRounds returns how long it takes until each producer has a new round acknowledged. It then
// waits until scheduled records are due again, so that the next fault also hits deliveries.
func (l *steadyLoad) awaitRounds(t *testing.T) time.Duration {
	t.Helper()
	beyond := func(at time.Time) {
		await(t, "all producers to make progress", func() (string, bool) {
			return l.slowest().String(), l.slowest().After(at)
		})
	}
	began := time.Now()
	beyond(began)
	took := time.Since(began)
	beyond(time.Now().Add(2 * steadyDelay))
	return took
}

// awaitStall waits until the shortage has stalled a producer.
func (l *steadyLoad) awaitStall(t *testing.T) {
	t.Helper()
	await(t, "a producer to stall", func() (string, bool) {
		return l.slowest().String(), time.Since(l.slowest()) > steadyStall
	})
}
