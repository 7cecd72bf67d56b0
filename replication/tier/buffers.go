package tier

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// buffersMax limits the data objects that a node uploads at once.
const buffersMax = 6

// buffers lends the memory of uploads. A sync.Pool would keep a buffer for each CPU.
type buffers struct {
	bytes    int
	slots    *semaphore.Weighted
	spare    chan []byte
	wasTaken atomic.Bool // since the last call of shrink
}

func newBuffers(c Config) *buffers {
	n := min(max(c.CacheBytes/int64(2*c.Sizes.ObjectBytes), 1), buffersMax)
	return &buffers{
		bytes: c.Sizes.ObjectBytes + footerBytesUsual,
		slots: semaphore.NewWeighted(n), spare: make(chan []byte, n),
	}
}

// take waits for an empty buffer, which the caller must put back.
func (b *buffers) take(ctx context.Context) ([]byte, error) {
	if err := b.slots.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	b.wasTaken.Store(true)
	select {
	case buffer := <-b.spare:
		return buffer, nil
	default:
		return make([]byte, 0, b.bytes), nil
	}
}

func (b *buffers) put(buffer []byte) {
	b.spare <- buffer
	b.slots.Release(1)
}

// shrink drops a spare buffer, unless one has been taken since the last call.
func (b *buffers) shrink() {
	if b.wasTaken.Swap(false) {
		return
	}
	select {
	case <-b.spare:
	default:
	}
}
