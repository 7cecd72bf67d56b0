package tier

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// The cache has as many blocks as the default of a small container.
const backlogCacheBytes, blockRecords = 32 << 14, 16

var (
	backlogPartitions = flag.Int("backlog.partitions", 100, "partitions of the largest backlog")
	backlogAll        = flag.Bool("backlog.all", false, "read each backlog in all ways, instead of a sample")
)

// oneFolder serves the objects of partition 0 for every partition.
type oneFolder struct{ objectstore.Store }

func (s oneFolder) GetRange(ctx context.Context, key string, at int64, n int) ([]byte, error) {
	return s.Store.GetRange(ctx, Prefix("c/t", 0)+key[strings.LastIndex(key, "/")+1:], at, n)
}

// backlog has partitions with equal remote records.
type backlog struct {
	readFixture
	s          *Service
	state      State
	partitions []*Partition
}

func withBacklog(t *testing.T, partitions, blocks, batchRecords int, test func(b *backlog)) {
	synctest.Test(t, func(t *testing.T) {
		b := &backlog{state: State{Area: "c/t"}}
		b.t, b.bucket = t, &tiertest.Store{}
		open := func(context.Context) (objectstore.Store, error) { return oneFolder{b.bucket}, nil }
		b.s = New(Options{
			Open: open, CacheBytes: backlogCacheBytes, Sizes: testSizes,
			Clock: bubbleClock{clock.Real()}, Logger: zap.NewNop(),
		})
		defer b.s.Close()
		for range blocks / 4 {
			b.state = b.addBatches(b.state, 4*blockRecords/batchRecords, batchRecords, 940)
		}
		for i := range int32(partitions) {
			b.partitions = append(b.partitions, b.s.NewPartition(nil, "t", i))
		}
		b.bucket.SetHook(func(_ context.Context, _, _ string, do func() error) error {
			if size := b.s.Stats().CacheBytes; size > backlogCacheBytes {
				t.Errorf("the caches have %d bytes", size)
			}
			b.s.pause(latency)
			return do()
		})
		test(b)
	})
}

// habit is how a reader fetches.
type habit struct {
	// A consumer takes up to bytes from every partition. A worker takes jobs from one partition, even
	// if they are only part of a batch.
	bytes int
	jobs  batch.Offset
	// pause follows each fetch that has returned records.
	pause time.Duration
}

// take returns the offset of the reader's next fetch.
func (b *backlog) take(who Reader, p *Partition, from batch.Offset, h habit) (next batch.Offset) {
	r := ReadRequest{From: from, Bound: b.state.End, MaxBytes: h.bytes, MinOne: true, Reader: who}
	data, _, err := p.Read(b.state, nil, r)
	if err != nil && AsPending(err) == nil {
		b.t.Error(err)
		return b.state.End
	}
	next = from
	for one := range batchesIn(data, 0, b.state.End) {
		if one.BaseOffset() > next || one.LastOffset() < next {
			b.t.Errorf("offset %d gives a batch at %d", next, one.BaseOffset())
		}
		next = one.LastOffset() + 1
	}
	if h.jobs > 0 {
		next = min(next, from+h.jobs)
	}
	return next
}

// drain reads partitions to their ends.
func (b *backlog) drain(who Reader, partitions []*Partition, h habit) {
	next := make([]batch.Offset, len(partitions))
	for i, left := 0, len(partitions); left > 0; {
		if b.s.Stats().DownloadedBytes > 3*int64(len(b.partitions))*b.state.Bytes {
			return // The caller reports the ratio.
		}
		pause := roomRetry
		for range partitions {
			i = (i + 1) % len(partitions)
			from := next[i]
			if from == b.state.End {
				continue
			}
			next[i] = b.take(who, partitions[i], from, h)
			if next[i] == from {
				continue
			}
			if next[i] == b.state.End {
				partitions[i].EndTurn(who)
				left--
			}
			if pause = h.pause; h.jobs > 0 {
				break
			}
		}
		b.s.pause(pause)
	}
}

// ratio divides the partitions among readers, and returns how often they have downloaded the
// backlog.
func (b *backlog) ratio(readers int, h habit) float64 {
	var all sync.WaitGroup
	n := len(b.partitions)
	for i := range readers {
		all.Go(func() { b.drain(Reader{Group: fmt.Sprint(i)}, b.partitions[i*n/readers:(i+1)*n/readers], h) })
	}
	all.Wait()
	if c := b.s.blocks; c.mu.claimed != 0 || c.mu.heldBytes != 0 {
		b.t.Errorf("finished readers claim %d bytes, and hold %d", c.mu.claimed, c.mu.heldBytes)
	}
	return float64(b.s.Stats().DownloadedBytes) / float64(int64(n)*b.state.Bytes)
}

func TestABacklogIsDownloadedAboutOnce(t *testing.T) {
	cases, stride := 0, 7
	if testenv.Short() {
		stride = 17
	}
	for _, c := range []struct{ partitions, blocks, readers int }{
		{1, 32, 1}, {8, 8, 1}, {24, 4, 1}, {48, 4, 1}, {48, 4, 8}, {*backlogPartitions, 4, 1},
	} {
		low, high := 9.0, 0.0
		for _, h := range []habit{{jobs: 1}, {jobs: 10}, {bytes: 1}, {bytes: 5 << 10}, {bytes: 16 << 10}, {bytes: 1 << 20}} {
			for _, h.pause = range []time.Duration{time.Millisecond, 15 * time.Second} {
				for _, batchRecords := range []int{2, blockRecords, 2 * blockRecords} {
					cases++
					if cases%stride != 0 && !*backlogAll {
						continue
					}
					withBacklog(t, c.partitions, c.blocks, batchRecords, func(b *backlog) {
						ratio := b.ratio(c.readers, h)
						if low, high = min(low, ratio), max(high, ratio); ratio > 1.5 {
							t.Errorf("%+v, %+v, batches of %d: downloaded %.2f times", c, h, batchRecords, ratio)
						}
					})
				}
			}
		}
		t.Logf("%+v: downloaded %.2f to %.2f times", c, low, high)
	}
}

func TestMoreReadersThanBlocksWaitForEachOther(t *testing.T) {
	withBacklog(t, 40, 4, 4, func(b *backlog) {
		ratio := b.ratio(40, habit{bytes: 1, pause: 300 * time.Millisecond})
		t.Logf("downloaded %.2f times", ratio)
		if ratio > 1.5 {
			t.Fail()
		}
	})
}

// wantServed checks how long a reader waits for the first records of a partition.
func (b *backlog) wantServed(who Reader, p *Partition, within time.Duration) {
	b.t.Helper()
	for began := b.s.o.Clock.Elapsed(); b.take(who, p, 0, habit{}) == 0; b.s.pause(roomRetry) {
		if b.s.o.Clock.Elapsed()-began > within {
			b.t.Fatalf("%+v still waits for partition %d after %s", who, p.index, within)
		}
	}
}

func TestAbandonedTurnsHoldUpNobody(t *testing.T) {
	withBacklog(t, 90, 4, 1, func(b *backlog) {
		for _, p := range b.partitions[:30] {
			b.wantServed(Reader{Group: "leaves each partition"}, p, time.Second)
		}
		b.wantServed(Reader{}, b.partitions[30], 7*latency)
		for i, p := range b.partitions[31:89] {
			b.wantServed(Reader{Group: fmt.Sprint(i)}, p, contestedKeep+time.Second)
		}
		b.wantServed(Reader{}, b.partitions[89], contestedKeep+time.Second)
	})
}

func TestEveryPartitionGetsATurnBeforeOneIsFinished(t *testing.T) {
	withBacklog(t, 48, 8, 4, func(b *backlog) {
		next := map[*Partition]batch.Offset{}
		for ; len(next) < len(b.partitions); b.s.pause(roomRetry) {
			for _, p := range b.partitions {
				if at := b.take(Reader{Group: "g"}, p, next[p], habit{}); at == b.state.End {
					b.t.Fatalf("only %d partitions have had a turn", len(next))
				} else if at > 0 {
					next[p] = at
				}
			}
		}
	})
}

func TestAClosedConnectionLeavesItsRoomToReadAhead(t *testing.T) {
	withBacklog(t, 24, 128, blockRecords, func(b *backlog) {
		for _, p := range b.partitions[1:] {
			gone := make(chan struct{})
			b.wantServed(Reader{Gone: gone}, p, time.Second)
			close(gone)
		}
		began := b.s.o.Clock.Elapsed()
		b.drain(Reader{Group: "g"}, b.partitions[:1], habit{bytes: 16 << 10})
		if trips := (b.s.o.Clock.Elapsed() - began) / latency; trips > 80 {
			b.t.Errorf("128 blocks took %d round trips", trips)
		}
	})
}
