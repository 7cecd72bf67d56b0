package process

import (
	"math"

	"github.com/chronosdb/chronosdb/replication/tier"
)

const (
	// By default, the cache gets 1/cacheShare of the memory above serverBytes, which the server needs
	// under full load.
	serverBytes, cacheShare = 512 << 20, 3
	// cacheBytesMin and cacheDefaultMax bound that default.
	cacheBytesMin, cacheDefaultMax = 16 << 20, 1 << 30
	// buffersBytes is the most that the logs map apart from the cache.
	buffersBytes = 144 << 20
	// The cache of remote records gets half that share, because it is on the heap and makes garbage.
	remoteCacheShare, remoteCacheMin = 2 * cacheShare, 32 << 20
)

func remoteCacheBytes(limit int64) int64 {
	if limit == 0 {
		return tier.CacheBytesDefault
	}
	return min(max((limit-serverBytes)/remoteCacheShare, remoteCacheMin), tier.CacheBytesDefault)
}

// CacheRoom returns a function that tells how much memory the cache can have beside the current
// heap. The kernel cannot reclaim the cache, so the cache must give way by itself.
func CacheRoom() func() int64 {
	limit := ReadMemoryLimits().physical()
	return func() int64 { return max(cacheRoom(readMemory(), limit), cacheBytesMin) }
}

// lowestLimit returns the lower of two limits, of which 0 means none.
func lowestLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func defaultCacheBytes(limit int64) int64 {
	return min(max((limit-serverBytes)/cacheShare, cacheBytesMin), cacheDefaultMax)
}

func cacheRoom(m memoryStats, limit int64) int64 {
	if limit == 0 {
		return math.MaxInt64
	}
	heap := max(softLimitFor(m, Budgets{}), m.heap+m.nonHeap)
	return max(limit-limit/containerSpare-buffersBytes-heap, 0)
}
