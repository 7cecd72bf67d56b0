package log

import (
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file reads ahead for consumers that lag behind the chunks in memory. A consumer requests,
// receives and decodes in turn. While it decodes one response, background goroutines read and
// validate the batches of the next one.
//
// Windows bypass the page cache, because filling it can cost as much CPU as the rest of a fetch,
// and most bytes are read only once. Only the first consumer of a range gets windows. Later ones
// read through the page cache and share it, so any number of consumers costs two reads of the disk.

const (
	// windowBytes is the memory of one window.
	windowBytes = vfs.HugeBytes
	// readAheadFromBytes is the size of read from which the log reads ahead. Smaller reads would
	// leave most of a window unused for a long time.
	readAheadFromBytes = 128 << 10
	// readAheadBytesMax limits how far the log reads ahead of one consumer.
	readAheadBytesMax = 16 << 20
	// windowLoaders is how many windows are read concurrently. More would delay the commits, which
	// queue at the same disk.
	windowLoaders = 2
)

// window is a range of complete batches of a segment file that is read before a consumer asks for
// it. It serves only bytes that it has validated, and only until the log is truncated. If it cannot
// be loaded, the consumer reads the file itself, and that read reports the error.
type window struct {
	log         *Log
	seg         *segment
	from, to    boundary
	truncations int64 // value of Log.truncations before the range was chosen

	claimed atomic.Bool   // a goroutine has started to load the window, or it was abandoned
	loaded  chan struct{} // closed when memory and batches are final
	memory  *vfs.HugeBuffer
	batches []byte // the bytes of [from, to), or nil if loading failed

	// Buffers.mu guards these fields.
	refs int  // 1 for the list of windows, 1 for the loaders' queue, and 1 for each reader
	idle bool // no reader has used the window since the last Buffers.expire
}

// covers reports whether the window is valid and contains a position of s.
func (w *window) covers(s *segment, pos int64) bool {
	return w.seg == s && w.from.pos <= pos && pos < w.to.pos &&
		w.truncations == w.log.truncations.Load()
}

// readAhead requests windows for a pinned segment, from boundary at up to position to, for as long
// as memory is free.
func (l *Log) readAhead(s *segment, at boundary, to int64) {
	b, truncations := l.o.Buffers, l.truncations.Load()
	if b == nil || s.mayHaveGaps() || truncations%2 == 1 {
		return
	}
	// Load in this order. A sealed segment's size is then final, and the file has every byte below
	// the size that the chunks lack.
	sealedAt := Offset(s.end.Load())
	size := s.size.Load()
	inFile := size
	if chunks := s.chunks(); len(chunks) > 0 {
		inFile = min(size, chunks[0].from)
	}
	for to = min(to, at.pos+readAheadBytesMax, inFile-readAheadFromBytes); at.pos < to; {
		end, isCovered, hasRoom := b.windowEnd(s, at.pos)
		if isCovered {
			at = end
			continue
		}
		if !hasRoom || at.pos < s.readAheadTo.Load() {
			return
		}
		limit := min(inFile, alignDown(at.pos)+windowBytes)
		if end = (boundary{offset: sealedAt, pos: size}); sealedAt == noOffset || limit < size {
			_, e, err := s.index.search(func(e entry) bool { return int64(e.value) > limit })
			if err != nil || int64(e.value) <= at.pos {
				return // the index is unreadable, or the batch is larger than a window
			}
			end = boundary{offset: Offset(e.key), pos: int64(e.value)}
		}
		b.addWindow(&window{
			log: l, seg: s, from: at, to: end, truncations: truncations, loaded: make(chan struct{}),
		})
		at = end
	}
}

// load reads and validates the window, unless another goroutine has claimed it.
func (w *window) load() {
	if w.claimed.Swap(true) {
		return
	}
	defer close(w.loaded)
	if !w.seg.acquire() {
		return
	}
	defer w.seg.release()
	w.memory = w.log.o.Buffers.windowMemory()
	p, ok := w.read()
	if !ok {
		return
	}
	run := batchRun{seg: w.seg, at: w.from, bound: w.to.offset, epochs: w.log.epochsToCheck()}
	if _, err := run.check(p); err == nil && run.at == w.to {
		w.batches = p
	}
}

// read reads the window's range from the file, and reports whether it got all of it.
func (w *window) read() ([]byte, bool) {
	first := alignDown(w.from.pos)
	p := w.memory.Bytes()[:alignUp(w.to.pos)-first]
	n := w.seg.readInBackground(p, first, w.log.o.Buffers.limiter().DoLast)
	return p[w.from.pos-first : w.to.pos-first], first+n >= w.to.pos
}

// windowAt returns the loaded window that contains pos, or nil. It waits until the window has been
// read. The caller passes the window to Buffers.releaseWindow.
func (s *segment) windowAt(pos int64) *window {
	b := s.ahead.Load()
	if b == nil {
		return nil
	}
	w := b.acquireWindow(s, pos)
	if w == nil {
		return nil
	}
	w.load() // rather than wait for the windows before it in the queue
	<-w.loaded
	if w.batches == nil || !w.covers(s, pos) {
		b.releaseWindow(w)
		return nil
	}
	return w
}

// copyFromWindows copies the bytes from pos on for as long as windows have them, and returns their
// number.
func (s *segment) copyFromWindows(p []byte, pos int64) (n int) {
	for n < len(p) {
		w := s.windowAt(pos + int64(n))
		if w == nil {
			break
		}
		n += copy(p[n:], w.batches[pos+int64(n)-w.from.pos:])
		w.log.o.Buffers.releaseWindow(w)
	}
	return n
}

// windowEnd returns the end of the window that covers pos, if there is one. hasRoom reports whether
// another window can be added.
func (b *Buffers) windowEnd(s *segment, pos int64) (end boundary, isCovered, hasRoom bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w := b.findWindowLocked(s, pos); w != nil {
		return w.to, true, true
	}
	return end, false, b.hasRoomForWindowLocked()
}

func (b *Buffers) findWindowLocked(s *segment, pos int64) *window {
	for _, w := range b.mu.windows {
		if w.covers(s, pos) {
			return w
		}
	}
	return nil
}

func (b *Buffers) hasRoomForWindowLocked() bool {
	return b.mu.servesConsumers && b.consumerBytesLocked()+windowBytes <= b.o.ConsumerBytesMax
}

// addWindow queues a window for the loaders, unless another reader has added its range or has used
// the memory.
func (b *Buffers) addWindow(w *window) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.hasRoomForWindowLocked() || b.findWindowLocked(w.seg, w.from.pos) != nil {
		return
	}
	w.refs = 2
	w.seg.ahead.Store(b)
	w.seg.readAheadTo.Store(max(w.seg.readAheadTo.Load(), w.to.pos))
	b.mu.windows = append(b.mu.windows, w)
	b.mu.windowCount++
	b.mu.addedWindow = true
	b.toLoad <- w // The channel can hold as many windows as the memory limit allows.
	b.requestExpiry()
}

func (b *Buffers) acquireWindow(s *segment, pos int64) *window {
	b.mu.Lock()
	defer b.mu.Unlock()
	w := b.findWindowLocked(s, pos)
	if w != nil {
		w.refs++
		w.idle = false
	}
	return w
}

func (b *Buffers) releaseWindow(w *window) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseWindowLocked(w)
}

// releaseWindowLocked drops a reference. A window counts against the memory limit until its last
// reference is gone, which can take as long as a slow client needs to receive it.
func (b *Buffers) releaseWindowLocked(w *window) {
	w.refs--
	if w.refs > 0 {
		return
	}
	b.mu.windowCount--
	if w.memory != nil {
		b.mu.spare = append(b.mu.spare, w.memory)
	}
	w.memory, w.batches = nil, nil
}

// windowMemory returns the most recently freed memory, which is the likeliest to be in a CPU cache.
func (b *Buffers) windowMemory() *vfs.HugeBuffer {
	b.mu.Lock()
	last := len(b.mu.spare) - 1
	if last < 0 {
		b.mu.Unlock()
		return vfs.NewHugeBuffer()
	}
	memory := b.mu.spare[last]
	b.mu.spare = slices.Delete(b.mu.spare, last, last+1)
	b.mu.Unlock()
	return memory
}

// dropWindowsLocked removes the windows that match. Readers that hold one can finish.
func (b *Buffers) dropWindowsLocked(match func(w *window) bool) {
	b.mu.windows = slices.DeleteFunc(b.mu.windows, func(w *window) bool {
		if !match(w) {
			return false
		}
		if !w.claimed.Swap(true) {
			close(w.loaded)
		}
		b.releaseWindowLocked(w)
		return true
	})
}

// dropWindows removes the windows of s that end within the positions (from, to].
func (s *segment) dropWindows(from, to int64) {
	b := s.ahead.Load()
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dropWindowsLocked(func(w *window) bool {
		return w.seg == s && from < w.to.pos && w.to.pos <= to
	})
}

// loadLoop loads the queued windows until stop is closed.
func (b *Buffers) loadLoop(stop <-chan struct{}) {
	for {
		select {
		case w := <-b.toLoad:
			w.load()
			b.releaseWindow(w)
		case <-stop:
			return
		}
	}
}
