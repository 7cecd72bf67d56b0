package tier

import (
	"container/list"
	"context"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// downloadsMax limits the downloads in flight of one cache.
	downloadsMax    = 96
	downloadTimeout = time.Minute
	// unusedKeep is how long a download is safe from eviction before its first use. Without it, many
	// readers could evict each other's blocks forever.
	unusedKeep = 10 * time.Second
	// contestedKeep replaces it if another reader would have to wait, because the first may be gone.
	contestedKeep = 2 * time.Second
	// failureKeep is how long readers get a download's error before it is repeated.
	failureKeep = time.Second
	// roomRetry is how long a reader waits if the cache has no room.
	roomRetry = 50 * time.Millisecond
	// itemBytes is the cost of an item apart from its value.
	itemBytes = 512
)

// cache holds downloads, including those in flight, up to a number of bytes. A single larger
// download gets the cache to itself.
type cache struct {
	s        *Service
	bytesMax int64
	retry    atomic.Pointer[PendingError] // see nextRetry

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		items map[itemKey]*item
		// A finished item is in one of these lists, the oldest first, unless a turn holds it.
		unused, used     list.List
		bytes, usedBytes int64
		downloads        int

		// Only the cache of blocks has turns.
		readers            map[Reader]*readerState
		claimed, heldBytes int64
		forgotAt           time.Duration
	}
}

type itemKey struct {
	prefix, name string
	at           int64
}

type item struct {
	key     itemKey
	bytes   int64
	value   any
	err     error         // a *PendingError during the download
	doneAt  time.Duration // by Clock.Elapsed
	element *list.Element
	holder  *turn
	end     batch.Offset // of a block
	isDone  bool
	isUsed  bool
}

// blockData is a value whose memory is reused, because a replay would otherwise keep the garbage
// collector busy. The cache has one reference, and gives another to each reader that is not ahead.
type blockData struct {
	batches []byte
	*bufpool.Ref
}

// download describes a value that a reader wants.
type download struct {
	key   itemKey
	bytes int64
	// memory is what the value occupies.
	memory int64
	// end is the end offset of a block.
	end batch.Offset
	access
	load func(context.Context, Folder) (any, error)
}

// access says on whose behalf a value is wanted.
type access struct {
	// isAhead is set if the reader does not need the value yet. Such downloads get half of the room.
	isAhead bool
	// isSpare is set if the reader already has other records to return.
	isSpare bool
	// lacksTurn limits a Reader to what is cached.
	lacksTurn bool
	turn      *turn
}

func newCache(s *Service, bytes int64) *cache {
	c := &cache{s: s, bytesMax: bytes}
	c.mu.items, c.mu.readers = map[itemKey]*item{}, map[Reader]*readerState{}
	return c
}

// get returns a value, or starts its download and returns a *PendingError. If a read-ahead finds no
// room, the error is ErrUnavailable.
func (c *cache) get(d download) (any, error) {
	if c.s.o.Manual {
		return c.s.download(d)
	}
	now := c.s.o.Clock.Elapsed()
	c.mu.Lock()
	bytes, holder := d.memory+itemBytes, d.turn
	if !c.mayHoldLocked(holder, bytes) {
		holder = nil
	}
	if it := c.findLocked(d, holder, now); it != nil {
		defer c.mu.Unlock()
		if b, ok := it.value.(blockData); ok && !d.isAhead {
			b.Retain()
		}
		return it.value, it.err
	}
	// A block that is neither needed now nor held could be evicted before its reader comes.
	isRisky := d.turn != nil && holder == nil && (d.isAhead || d.isSpare)
	if d.lacksTurn || isRisky || !c.makeRoomLocked(bytes, d.isAhead, holder, now) {
		c.mu.Unlock()
		if d.isAhead {
			return nil, ErrUnavailable
		}
		return nil, c.nextRetry()
	}
	it := &item{key: d.key, bytes: bytes, end: d.end}
	if holder != nil {
		c.holdLocked(holder, it)
	}
	done, wake := context.WithCancel(context.Background())
	pending := &PendingError{done}
	it.err, c.mu.items[d.key] = pending, it
	c.mu.bytes += it.bytes
	c.mu.downloads++
	c.mu.Unlock()
	// It ends with the service's context. Nothing waits, because it touches no local data.
	go func() {
		defer wake()
		value, err := c.s.download(d)
		c.finish(it, value, err)
	}()
	return nil, pending
}

// nextRetry returns an error that wakes its reader within roomRetry.
func (c *cache) nextRetry() *PendingError {
	if retry := c.retry.Load(); retry != nil && retry.done.Err() == nil {
		return retry
	}
	done, wake := context.WithCancel(context.Background())
	c.s.o.Clock.AfterFunc(roomRetry, wake)
	retry := &PendingError{done}
	c.retry.Store(retry)
	return retry
}

func (c *cache) findLocked(d download, holder *turn, now time.Duration) *item {
	it := c.mu.items[d.key]
	switch {
	case it == nil || !it.isDone || it.holder != nil:
	case it.err == nil && holder != nil:
		c.holdLocked(holder, it)
	case it.err != nil && now-it.doneAt > failureKeep:
		c.removeLocked(it)
		return nil
	case d.lacksTurn && c == c.s.indexes: // Waiting partitions must not displace the others' indexes.
	case !d.isAhead || it.isUsed:
		c.useLocked(it)
	}
	return it
}

func (c *cache) finish(it *item, value any, err error) {
	now := c.s.o.Clock.Elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.downloads--
	it.value, it.err, it.doneAt, it.isDone = value, err, now, true
	switch {
	case err != nil && it.holder != nil:
		c.releaseLocked(it.holder, func(held *item) bool { return held == it })
	case err != nil:
		c.useLocked(it)
	case it.holder == nil:
		it.element = c.mu.unused.PushBack(it)
	}
}

func (c *cache) unlistLocked(it *item) {
	if it.isUsed {
		c.mu.used.Remove(it.element)
		c.mu.usedBytes -= it.bytes
	} else if it.element != nil {
		c.mu.unused.Remove(it.element)
	}
	it.isUsed, it.element = false, nil
}

func (c *cache) useLocked(it *item) {
	if it.isUsed {
		c.mu.used.MoveToBack(it.element)
		return
	}
	c.unlistLocked(it)
	it.isUsed, it.element = true, c.mu.used.PushBack(it)
	c.mu.usedBytes += it.bytes
}

func (c *cache) removeLocked(it *item) {
	if b, ok := it.value.(blockData); ok {
		b.Release()
	}
	c.unlistLocked(it)
	delete(c.mu.items, it.key)
	c.mu.bytes -= it.bytes
}

func (c *cache) makeRoomLocked(bytes int64, isAhead bool, holder *turn, now time.Duration) bool {
	oldest := func(l *list.List) *item { return l.Front().Value.(*item) }
	bytesMax, slots, keep := max(c.bytesMax, bytes), downloadsMax, contestedKeep
	if isAhead {
		var r *readerState
		if holder != nil {
			r = holder.reader
		}
		bytesMax, slots, keep = c.limitLocked(r), downloadsMax/2, unusedKeep
	}
	for c.mu.heldBytes+bytes > bytesMax {
		if isAhead || !c.preemptLocked(holder, now) {
			return false
		}
	}
	isFull := func() bool { return c.mu.bytes-c.mu.usedBytes+bytes > bytesMax }
	for isFull() && c.mu.unused.Len() > 0 && now-oldest(&c.mu.unused).doneAt > keep {
		c.useLocked(oldest(&c.mu.unused))
	}
	if isFull() || c.mu.downloads >= slots {
		return false
	}
	for c.mu.bytes+bytes > c.bytesMax && c.mu.used.Len() > 0 {
		c.removeLocked(oldest(&c.mu.used))
	}
	return true
}

func (c *cache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.bytes
}
