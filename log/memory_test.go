package log

import (
	"bytes"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// cacheFixture is a log with a cache. The test does the work of memoryLoop.
type cacheFixture struct {
	t    *testing.T
	fs   *vfs.Faulty
	b    *Buffers
	l    *Log
	want []byte
	room int64
	// attributes are those of the batches that write appends.
	attributes int16
}

const testCacheBytes = 8 << 20

func newCacheFixture(t *testing.T, cached bool) *cacheFixture {
	t.Parallel()
	f := &cacheFixture{t: t, fs: vfs.NewFaulty(vfs.NewCrash(1)), room: math.MaxInt64}
	var err error
	f.b, err = NewBuffers(BuffersOptions{
		RecentBytesMax: 64 << 10, CacheBytesMax: testCacheBytes, CacheRoom: func() int64 { return f.room },
	})
	if err != nil {
		t.Fatal(err)
	}
	f.l = mustOpen(t, Options{FS: f.fs, Buffers: f.b, Cached: cached})
	t.Cleanup(func() {
		mustClose(t, f.l)
		f.b.arena.shrink(math.MaxInt64)
		if f.resident() != 0 || f.b.Stats() != (BuffersStats{}) {
			t.Errorf("after Close, %d bytes are resident: %+v", f.resident(), f.b.Stats())
		}
	})
	return f
}

// write appends and flushes batches of 16 KB, one at a time.
func (f *cacheFixture) write(batches int, grows bool) {
	for range batches {
		for grows && f.b.grow() {
		}
		p := keyed(f.t, "k", strings.Repeat(string(rune('a'+f.l.End()%26)), 16_000), 1000)
		p.SetAttributes(f.attributes)
		p.SealCRC()
		if _, _, err := f.l.Append(p, 1); err != nil {
			f.t.Fatal(err)
		}
		f.want = append(f.want, p...)
		mustFlush(f.t, f.l)
	}
}

// readsDisk reads the whole log, and reports whether that needed the file.
func (f *cacheFixture) readsDisk() bool {
	before := f.fs.BytesReadUnder(segmentName(0))
	if got, _, err := fetch(f.t, f.l, 0, 1<<30); err != nil || !bytes.Equal(got, f.want) {
		f.t.Errorf("got %d bytes that are not the %d of the log: %v", len(got), len(f.want), err)
	}
	return f.fs.BytesReadUnder(segmentName(0)) > before
}

func (f *cacheFixture) resident() int64 {
	resident, _ := f.b.arena.usage()
	return resident
}

func TestTheCacheServesABacklogWithinItsLimit(t *testing.T) {
	f := newCacheFixture(t, true)
	f.write(200, true)
	if f.readsDisk() || f.b.mu.cache.heapBytes > 0 {
		t.Errorf("the backlog was read from the disk, or %d bytes are in the heap", f.b.mu.cache.heapBytes)
	}
	f.write(500, true)
	if n := f.b.Stats().RecentBytes; n > testCacheBytes || f.resident() > testCacheBytes+2*spareBytesMin {
		t.Errorf("%d bytes are cached in %d", n, f.resident())
	}
	if !f.readsDisk() {
		t.Error("the cache has kept more than its limit")
	}
}

func TestDeliveriesHardlyMakeTheCacheGrow(t *testing.T) {
	f := newCacheFixture(t, true)
	f.b.resizeCache(4*deliveredBytesMax, false)
	f.b.serveConsumers()
	f.write(100, true)
	q := &f.b.mu.cache
	want := q.bytes + deliveredBytesMax
	f.l.expectConsumer(0)
	f.attributes = batch.AttrDelivery
	f.write(1200, true)
	if q.bytes > want || q.bytes < want-chunkBytesMax {
		t.Errorf("%d bytes are cached, want about %d", q.bytes, want)
	}
}

func TestOtherLogsStayOutOfTheCache(t *testing.T) {
	f := newCacheFixture(t, false)
	f.write(20, true)
	if n := f.b.Stats().RecentBytes; n > f.b.o.RecentBytesMax {
		t.Errorf("%d bytes are cached", n)
	}
}

// TestASlowArenaMakesTheCacheEvict stops the growth, as a host does that is slow to supply memory.
func TestASlowArenaMakesTheCacheEvict(t *testing.T) {
	f := newCacheFixture(t, true)
	f.write(20, false)
	if q := &f.b.mu.cache; q.bytes > q.heapLimit {
		t.Errorf("%d bytes are cached in the heap", q.bytes)
	}
	f.b.grow()
	f.write(150, false)
	if q := &f.b.mu.cache; q.heapBytes > q.heapLimit || q.bytes < vfs.HugeBytes*9/10 || !f.readsDisk() {
		t.Errorf("%d bytes are cached in one page, and %d in the heap", q.bytes, q.heapBytes)
	}
}

// TestTheCacheGivesWayToTheHeap also holds an extent, whose bytes must outlive their eviction.
func TestTheCacheGivesWayToTheHeap(t *testing.T) {
	f := newCacheFixture(t, true)
	f.write(300, true)
	e := f.l.Extent(ReadRequest{Bound: 10, MaxBytes: 1 << 20}, 1)
	defer e.Release()
	held := e.Prepared()
	f.room = 1 << 20
	f.b.tend(1)
	if n := f.b.Stats().RecentBytes; n > f.room || f.resident() > f.room+spareBytesMin+2*vfs.HugeBytes {
		t.Errorf("%d bytes are cached in %d", n, f.resident())
	}
	f.write(200, true)
	f.b.arena.shrink(math.MaxInt64)
	if len(held) == 0 || !bytes.HasPrefix(f.want, held) {
		t.Errorf("the %d bytes of a slow reader have changed", len(held))
	}
	f.room = math.MaxInt64
	f.b.tend(2)
	if f.b.CacheLimit() != testCacheBytes {
		t.Errorf("the limit has returned to %d", f.b.CacheLimit())
	}
}

func TestAnIdleCacheIsEmptied(t *testing.T) {
	f := newCacheFixture(t, true)
	f.write(300, true)
	for tick := 1; f.b.tend(tick); tick++ {
		if tick == idleTicks+1 && f.readsDisk() {
			t.Fatal("the cache was emptied right after its use")
		}
		if tick > 2*idleTicks+2*unusedTicks {
			t.Fatalf("%d bytes are still resident", f.resident())
		}
	}
	if !f.readsDisk() || f.resident() > spareBytesMin+vfs.HugeBytes {
		t.Errorf("%d bytes are cached in %d", f.b.Stats().RecentBytes, f.resident())
	}
}

// TestChunksLeaveTheHeap checks that the first chunk does not wait for memoryLoop, and that later
// ones get its memory.
func TestChunksLeaveTheHeap(t *testing.T) {
	b := testBuffers(t, 0)
	if first := b.newChunk(chunkBytesMax); first.memory.heap == nil || len(first.buf) != chunkBytesMax {
		t.Errorf("the first chunk has %d bytes, and is in the heap: %v", len(first.buf), first.memory.heap != nil)
	}
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { b.memoryLoop(stop) })
	defer running.Wait()
	defer close(stop)
	for c := b.newChunk(chunkBytesMin); c.memory.heap != nil; c = b.newChunk(chunkBytesMin) {
		c.release()
		runtime.Gosched()
	}
}

// TestAddingAChunkDoesNotCopyTheList also checks that a reader's list does not change.
func TestAddingAChunkDoesNotCopyTheList(t *testing.T) {
	t.Parallel()
	s, copies := new(segment), 0
	s.addChunk(new(chunk))
	for from := range int64(10_000) {
		before := s.chunks()
		s.addChunk(&chunk{from: from + 1})
		if &s.chunks()[0] != &before[0] {
			copies++
		}
		if cap(before) != len(before) {
			t.Fatal("an append to a reader's list would overwrite the next chunk")
		}
	}
	if copies > 50 {
		t.Errorf("the list was copied %d times", copies)
	}
}
