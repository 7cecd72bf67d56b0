package tier

import (
	"runtime"
	"sync"
	"testing"
)

func TestUploadBuffersAreBoundedAndFreed(t *testing.T) {
	b := newBuffers(Config{CacheBytes: 4 * int64(testSizes.ObjectBytes), Sizes: testSizes})
	var uploads sync.WaitGroup
	var seen sync.Map
	for range 16 {
		uploads.Go(func() {
			buffer, _ := b.take(t.Context())
			seen.Store(&buffer[:1][0], nil)
			runtime.Gosched()
			b.put(buffer)
		})
	}
	uploads.Wait()
	made := 0
	for range seen.Range {
		made++
	}
	b.shrink()
	if made > 2 || len(b.spare) != made {
		t.Errorf("%d buffers were made, and a busy service keeps %d", made, len(b.spare))
	}
	b.shrink()
	b.shrink()
	if len(b.spare) > 0 {
		t.Errorf("an idle service keeps %d buffers", len(b.spare))
	}
}
