package process

import (
	"math"
	"os"

	"go.uber.org/zap"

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

// CacheBytes returns the size of the cache for a value of --cache-memory, in which 0 means the
// default. It warns of a size that does not fit into the memory.
func CacheBytes(configured int64, logger *zap.Logger) int64 {
	limit := memoryLimit()
	if configured == 0 {
		// An operator sets GOMEMLIMIT where the server cannot see the real limit.
		return defaultCacheBytes(lowestLimit(limit, goMemoryLimit()))
	}
	if room := max(cacheRoom(memoryStats{}, limit), cacheBytesMin); configured > room {
		logger.Warn("--cache-memory does not fit into the memory of the container or machine, so the "+
			"cache stays smaller; lower it, or add memory", zap.Int64("cache_memory", configured),
			zap.Int64("memory", limit), zap.Int64("fits", room))
		return room
	}
	return configured
}

// RemoteCacheBytes returns the default of --remote-cache-size.
func RemoteCacheBytes() int64 {
	return remoteCacheBytes(lowestLimit(memoryLimit(), goMemoryLimit()))
}

func remoteCacheBytes(limit int64) int64 {
	if limit == 0 {
		return tier.CacheBytesDefault
	}
	return min(max((limit-serverBytes)/remoteCacheShare, remoteCacheMin), tier.CacheBytesDefault)
}

// CacheRoom returns a function that tells how much memory the cache can have beside the current
// heap. The kernel cannot reclaim the cache, so the cache must give way by itself.
func CacheRoom() func() int64 {
	limit := memoryLimit()
	return func() int64 { return cacheRoom(readMemory(), limit) }
}

// memoryLimit returns the memory of the container or else the machine, or 0 if it is unknown.
func memoryLimit() int64 { return lowestLimit(containerMemory(), machineMemory(os.DirFS("/"))) }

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
	heap := max(softLimitFor(m, 0), m.heap+m.nonHeap)
	return max(limit-limit/containerSpare-buffersBytes-heap, 0)
}
