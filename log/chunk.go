package log

import (
	"io"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Chunk sizes are powers of two between these bounds, so that any log can reuse a freed chunk.
const (
	chunkBytesMin = 8 << 10
	chunkBytesMax = 1 << 20
)

// A log without dirty memory starts with a small chunk if its append fits into one. Tens of
// thousands of quiet logs then stay within the memory limit, and need no write-back before their
// checkpoints. A small chunk is shorter than a block, and its memory is not aligned.
const (
	smallChunkBytesMin = 1 << 10
	smallChunkBytesMax = 2 << 10
)

// chunk holds a byte range of a segment in memory. It is either dirty, or has been written back and
// is cached for readers. It starts at a multiple of vfs.DirectAlign, because it is written with
// direct I/O.
//
// Appends fill a chunk until it is sealed. A sealed chunk is immutable, because memory must not
// change during a direct write. If a chunk ends inside a block, the next chunk starts with a copy
// of that partial block.
type chunk struct {
	buffers *Buffers
	memory  chunkMemory
	buf     []byte // aligned for direct I/O; its full length counts against the limit
	pos     int64  // file position of buf[0]
	from    int64  // file position of the first new byte, after the copied block
	fill    int64  // file position after the last byte; guarded by Log.mu until sealed
	// delivered is the number of bytes that belong to deliveries. It is guarded like fill.
	delivered int64
	clean     bool // the chunk has been written back; guarded by Log.flushing

	refs  atomic.Int32 // 1 for the segment plus 1 per reader or commit
	state chunkState   // guarded by Buffers.mu

	// These fields are set when the chunk enters a chunkQueue. Buffers.mu guards the links.
	seg          *segment
	by           writtenRange
	older, newer *chunk
}

// acquire pins the chunk's memory. It returns false if the memory has already been freed.
func (c *chunk) acquire() bool { return addReference(&c.refs) }

// addReference increments a reference count, unless the last reference has been released.
func addReference(refs *atomic.Int32) bool {
	for {
		n := refs.Load()
		if n <= 0 {
			return false
		}
		if refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release drops a reference. The last release frees the memory.
func (c *chunk) release() {
	if c.refs.Add(-1) == 0 {
		c.buffers.free(c.memory)
		c.memory, c.buf = chunkMemory{}, nil
	}
}

// bytes returns the chunk's data for the file range [lo, hi).
func (c *chunk) bytes(lo, hi int64) []byte { return c.buf[lo-c.pos : hi-c.pos] }

func (c *chunk) isSmall() bool { return len(c.buf) <= smallChunkBytesMax }

// blocks returns the data of a sealed chunk up to file position to, in whole blocks. Bytes after
// the end of the data are zeroed.
func (c *chunk) blocks(to int64) []byte {
	n := alignUp(to - c.pos)
	if c.isSmall() {
		block := vfs.AlignedBuffer(int(n))
		copy(block, c.buf[:c.fill-c.pos])
		return block
	}
	if used := c.fill - c.pos; used < n {
		clear(c.buf[used:n])
	}
	return c.buf[:n]
}

func alignUp(n int64) int64 {
	return (n + vfs.DirectAlign - 1) &^ (vfs.DirectAlign - 1)
}

func alignDown(n int64) int64 { return n &^ (vfs.DirectAlign - 1) }

// chunks returns the segment's chunks in file order. They cover everything from the first chunk to
// the end of the segment; earlier bytes are in the file. The slice is immutable.
func (s *segment) chunks() []*chunk {
	if w := s.chunkList.Load(); w != nil {
		return slices.Clip(*w)
	}
	return nil
}

// addChunk appends c to the segment's chunks. The caller holds Log.mu. Successive lists share their
// array: chunks leave only at the front, so no reader has seen the element after the end.
func (s *segment) addChunk(c *chunk) {
	for {
		old := s.chunkList.Load()
		var list []*chunk
		if old != nil {
			list = *old
		}
		list = append(list, c)
		if s.chunkList.CompareAndSwap(old, &list) {
			return
		}
	}
}

// dropChunk removes c and all earlier chunks from the segment, so that the remaining chunks stay
// contiguous. Another goroutine was about to drop the earlier chunks anyway. The dropped bytes are
// either in the file or have been truncated.
func (s *segment) dropChunk(c *chunk) {
	for {
		old := s.chunkList.Load()
		if old == nil {
			return
		}
		i := chunkAt(*old, c.from)
		if i < 0 || (*old)[i] != c {
			return
		}
		var next *[]*chunk
		if rest := (*old)[i+1:]; len(rest) > 0 {
			next = &rest
		}
		if s.chunkList.CompareAndSwap(old, next) {
			for _, dropped := range (*old)[:i+1] {
				dropped.release()
			}
			return
		}
	}
}

// dropChunks discards all chunks, including dirty ones. It is called when the segment is closed,
// removed or truncated.
func (s *segment) dropChunks() {
	for _, c := range s.chunks() {
		c.buffers.drop(s, c)
	}
}

// chunkAt returns the index of the chunk that contains pos, or -1 if pos must be read from the
// file.
func chunkAt(list []*chunk, pos int64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].from > pos }) - 1
}

// acquireChunks pins and returns the chunks that hold the positions [from, to). It returns nil if
// some of those bytes are only in the file.
func (s *segment) acquireChunks(from, to int64) []*chunk {
	list := s.chunks()
	first := chunkAt(list, from)
	if first < 0 {
		return nil
	}
	list = list[first : chunkAt(list, to-1)+1]
	for i, c := range list {
		if !c.acquire() {
			for _, acquired := range list[:i] {
				acquired.release()
			}
			return nil
		}
	}
	return list
}

// readAt works like io.ReaderAt. It reads from chunks where possible and from the file otherwise,
// and takes no lock that an append or a sync holds. The caller must pin the segment and must not
// read beyond a size that it loaded before the call.
func (s *segment) readAt(p []byte, pos int64) (int, error) {
	n := 0
	for n < len(p) {
		k, err := s.readPiece(p[n:], pos+int64(n))
		n += k
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// readWritten reads bytes that have left the chunks, from windows or from the file.
func (s *segment) readWritten(p []byte, pos int64) (int, error) {
	if n := s.copyFromWindows(p, pos); n > 0 {
		return n, nil
	}
	return s.readFiles(p, pos, shared.Cached)
}

// readPiece reads from one chunk, or from the file up to the first chunk.
func (s *segment) readPiece(p []byte, pos int64) (int, error) {
	list := s.chunks()
	i := chunkAt(list, pos)
	if i+1 < len(list) {
		p = p[:min(int64(len(p)), list[i+1].from-pos)]
	}
	if i < 0 {
		return s.readWritten(p, pos)
	}
	c := list[i]
	if !c.acquire() {
		return 0, nil // the chunk was just dropped; readAt retries and uses the file
	}
	defer c.release()
	if pos-c.pos >= int64(len(c.buf)) {
		return 0, io.EOF
	}
	return copy(p, c.buf[pos-c.pos:]), nil
}
