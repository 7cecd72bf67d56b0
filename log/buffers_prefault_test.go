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
