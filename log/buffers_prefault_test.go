package log

import (
	"runtime"
	"sync"
	"testing"
)

// TestLargeChunksGetHugePages checks that large chunks use huge pages once prefaultLoop has
// prepared some. The first chunk uses normal pages instead of waiting.
func TestLargeChunksGetHugePages(t *testing.T) {
	b, err := NewBuffers(BuffersOptions{})
	if err != nil {
		t.Fatal(err)
	}
	first := b.newChunk(chunkBytesMax)
	if first.memory.huge != nil || len(first.buf) != chunkBytesMax {
		t.Errorf("the first chunk has %d bytes, and a huge page: %v", len(first.buf),
			first.memory.huge != nil)
	}
	first.release()
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { b.prefaultLoop(stop) })
	defer running.Wait()
	defer close(stop)
	for b.newChunk(chunkBytesMax).memory.huge == nil {
		runtime.Gosched()
	}
}

// TestHugePagesAreBounded keeps one chunk of each page alive, as quiet logs do after a burst.
func TestHugePagesAreBounded(t *testing.T) {
	b, err := NewBuffers(BuffersOptions{DirtyBytesMax: 2 << 20, RecentBytesMax: 1 << 20, ConsumerBytesMax: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	pages := map[any]bool{}
	for range 200 {
		if huge := b.newChunk(hugeChunkBytesMin).memory.huge; huge != nil {
			pages[huge] = true
		}
		if len(b.needHuge) > 0 {
			b.addHuge(<-b.needHuge)
		}
	}
	if len(pages) == 0 || len(pages) > 3 {
		t.Errorf("chunks keep %d huge pages mapped, want 1 to 3", len(pages))
	}
}
