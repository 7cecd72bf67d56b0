package tier

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

const latency = 50 * time.Millisecond

// Each block has one batch with one record.
var testSizes = Sizes{ObjectBytes: 8 << 14, BlockBytes: 1 << 14, PageObjects: 4}

// bubbleClock takes the elapsed time from the test's bubble instead of the kernel.
type bubbleClock struct{ clock.Clock }

func (c bubbleClock) Elapsed() time.Duration { return time.Duration(c.Now().UnixNano()) }

type readFixture struct {
	*Partition
	t        *testing.T
	bucket   *tiertest.Store
	states   []State // after each object
	newest   *manifest
	requests atomic.Int64
}

func withObjects(t *testing.T, objects int, cacheBytes int64, test func(f *readFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &readFixture{t: t, bucket: &tiertest.Store{}}
		s := New(Options{
			Open: f.bucket.Open, CacheBytes: cacheBytes, Clock: bubbleClock{clock.Real()},
			Logger: zap.NewNop(),
		})
		f.Partition = s.NewPartition(nil, "t", 0)
		for state := (State{Area: "c/t"}); len(f.states) < objects; f.states = append(f.states, state) {
			state = f.addBatches(state, 8, 1, 16_000)
		}
		f.bucket.SetHook(func(_ context.Context, _, _ string, do func() error) error {
			f.requests.Add(1)
			if size := s.Stats().CacheBytes; size > cacheBytes {
				t.Errorf("the caches have %d bytes", size)
			}
			s.pause(latency)
			return do()
		})
		defer s.Close()
		test(f)
	})
}

func (f *readFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// addBatches adds an object.
func (f *readFixture) addBatches(s State, batches, records, valueBytes int) State {
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	for range records {
		f.must(builder.Append(batch.RecordFields{Value: make([]byte, valueBytes)}))
	}
	b, err := builder.Build(nil)
	f.must(err)
	var data []byte
	for i := range batches {
		b.SetBaseOffset(s.End + batch.Offset(i*records))
		data = append(data, b...)
	}
	ctx := f.t.Context()
	e := newEdit(Folder{f.bucket, Prefix(s.Area, 0)}, s, f.newest, 0, testSizes)
	f.newest = &e.next
	o, err := NewObject(data, s.End, testSizes)
	f.must(err)
	f.must(errors.Join(o.Put(ctx, e.Folder, e.Stamp, nil, 0), e.Append(o)))
	s, err = e.Save(ctx, "t")
	f.must(err)
	return s
}

func (f *readFixture) try(s State, at batch.Offset) error {
	data, _, err := f.Read(s, nil, ReadRequest{From: at, Bound: s.End, MinOne: true})
	if err == nil && batch.Batch(data).BaseOffset() != at {
		f.t.Errorf("offset %d gives %d", at, batch.Batch(data).BaseOffset())
	}
	return err
}

func (f *readFixture) await(at batch.Offset) error {
	return Await(f.t.Context(), func() error { return f.try(f.states[len(f.states)-1], at) })
}

func TestAColdSeekIsSharedAndSmall(t *testing.T) {
	withObjects(t, 9, 8<<20, func(f *readFixture) {
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() { f.must(f.await(41)) })
		}
		readers.Wait()
		f.s.pause(time.Second)
		if f.requests.Load() != 4 {
			f.t.Fatalf("the seek took %d requests", f.requests.Load())
		}
	})
}

func TestASequentialReaderGetsBlocksInAdvance(t *testing.T) {
	withObjects(t, 30, 8<<20, func(f *readFixture) {
		began := f.s.o.Clock.Elapsed()
		for at := range batch.Offset(240) {
			f.must(f.await(at))
		}
		// There are 240 blocks, 30 footers, 7 pages and the manifest.
		if trips := (f.s.o.Clock.Elapsed() - began) / latency; trips > 30 || f.requests.Load() != 278 {
			f.t.Fatalf("the reader took %d round trips and %d requests", trips, f.requests.Load())
		}
	})
}

// TestReadersDoNotEvictEachOther polls for more blocks than fit into the cache.
func TestReadersDoNotEvictEachOther(t *testing.T) {
	withObjects(t, 8, 128<<10, func(f *readFixture) {
		done := map[batch.Offset]bool{}
		for polls := 0; len(done) < 32; polls++ {
			if polls > 20 {
				f.t.Fatalf("only %d readers have their block", len(done))
			}
			for at := batch.Offset(0); at < 64; at += 2 {
				if !done[at] && f.try(f.states[7], at) == nil {
					done[at] = true
				}
				f.s.pause(latency / 2)
			}
		}
	})
}

func TestAReaderOutrunsNewRoots(t *testing.T) {
	withObjects(t, 12, 8<<20, func(f *readFixture) {
		for _, s := range f.states {
			if f.try(s, 0) == nil {
				return
			}
			f.s.pause(latency + 1)
		}
		f.t.Fatal("each new root has restarted the read")
	})
}

func TestAFailureIsSharedAndThenRetried(t *testing.T) {
	withObjects(t, 1, 8<<20, func(f *readFixture) {
		f.bucket.SetHook(tiertest.Down)
		for range 5 {
			if err := f.await(0); !errors.Is(err, ErrUnavailable) || f.s.Stats().DownloadErrors != 1 {
				f.t.Fatalf("the read gives %v, after %+v", err, f.s.Stats())
			}
		}
		f.bucket.SetHook(nil)
		f.s.pause(2 * failureKeep)
		f.must(f.await(0))
	})
}

func TestASlowReaderGetsNothingInAdvance(t *testing.T) {
	withObjects(t, 3, 8<<20, func(f *readFixture) {
		for at := range batch.Offset(8) {
			f.must(f.await(at))
			f.s.pause(unusedKeep)
		}
		if f.requests.Load() != 10 {
			f.t.Fatalf("8 blocks took %d requests", f.requests.Load())
		}
	})
}

func TestCloseLeavesAHungJobBehind(t *testing.T) {
	withObjects(t, 0, 8<<20, func(f *readFixture) {
		mounted, began := make(chan struct{}), f.s.o.Clock.Elapsed()
		defer close(mounted)
		f.s.tasks.Go(func() { <-mounted })
		f.s.Close()
		if f.s.o.Clock.Elapsed()-began != closeWaitMax {
			f.t.Fatal("Close has not waited for the job")
		}
	})
}
