package tier

import (
	"container/list"
	"context"
	"time"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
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

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		items map[itemKey]*item
		// A finished item is in one of these lists, the oldest first.
		unused, used     list.List
		bytes, usedBytes int64
		downloads        int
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
	element *list.Element // nil during the download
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
	// isAhead is set if the reader does not need the value yet. Such downloads get half of the cache.
	isAhead bool
	load    func(context.Context, Folder) (any, error)
}

func newCache(s *Service, bytes int64) *cache {
	c := &cache{s: s, bytesMax: bytes}
	c.mu.items = map[itemKey]*item{}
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
	if it := c.findLocked(d, now); it != nil {
		defer c.mu.Unlock()
		if b, ok := it.value.(blockData); ok && !d.isAhead {
			b.Retain()
		}
		return it.value, it.err
	}
	it := &item{key: d.key, bytes: d.memory + itemBytes}
	if !c.makeRoomLocked(it.bytes, d.isAhead, now) {
		c.mu.Unlock()
		if d.isAhead {
			return nil, ErrUnavailable
		}
		done, wake := context.WithCancel(context.Background())
		c.s.o.Clock.AfterFunc(roomRetry, wake)
		return nil, &PendingError{done}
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

func (c *cache) findLocked(d download, now time.Duration) *item {
	it := c.mu.items[d.key]
	switch {
	case it == nil || it.element == nil:
	case it.err != nil && now-it.doneAt > failureKeep:
		c.removeLocked(it)
		return nil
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
	it.value, it.err, it.doneAt, it.element = value, err, now, c.mu.unused.PushBack(it)
	if err != nil {
		c.useLocked(it)
	}
}

func (c *cache) useLocked(it *item) {
	if it.isUsed {
		c.mu.used.MoveToBack(it.element)
		return
	}
	c.mu.unused.Remove(it.element)
	it.isUsed, it.element = true, c.mu.used.PushBack(it)
	c.mu.usedBytes += it.bytes
}

func (c *cache) removeLocked(it *item) {
	if b, ok := it.value.(blockData); ok {
		b.Release()
	}
	c.mu.used.Remove(it.element)
	delete(c.mu.items, it.key)
	c.mu.bytes -= it.bytes
	c.mu.usedBytes -= it.bytes
}

func (c *cache) makeRoomLocked(bytes int64, isAhead bool, now time.Duration) bool {
	oldest := func(l *list.List) *item { return l.Front().Value.(*item) }
	bytesMax, slots, keep := max(c.bytesMax, bytes), downloadsMax, contestedKeep
	if isAhead {
		bytesMax, slots, keep = c.bytesMax/2, downloadsMax/2, unusedKeep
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
