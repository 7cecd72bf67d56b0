package quota

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// burst is the capacity of a bucket, expressed as time at the allowed rate.
	burst = 10 * time.Second
	// workWaitMax caps the throttle time of the request time quota, because a client does not control
	// how long its request takes.
	workWaitMax = time.Second
	// waitMax caps the throttle time of a request.
	waitMax = time.Hour
	// runWaitMax only prevents an overflow. With a lower cap, enough recurring records would exceed
	// any quota, because each could run once in that time.
	runWaitMax = 10 * 365 * 24 * time.Hour
	// bucketsMax limits the number of buckets. At the limit, empty buckets are removed. If there are
	// none, new entities are not throttled.
	bucketsMax = 20_000
	// sweepInterval is the minimum time between two scans of a full registry for empty buckets.
	sweepInterval = time.Second
)

// Limits holds the configured quotas. It may be nil.
type Limits = map[metadata.QuotaEntity]metadata.Quotas

// Registry tracks the quota usage of all clients. Times are durations since the server's start. It
// is safe for concurrent use.
type Registry struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		buckets   map[bucketKey]*bucket
		lastSweep time.Duration // time of the last scan for empty buckets
	}
}

// bucketKey identifies the bucket of one entity for one quota.
type bucketKey struct {
	quota  string
	entity entity
}

// bucket is a leaky bucket. level is the usage that had not drained by the time at, and rate is the
// drain per second.
type bucket struct {
	level float64
	at    time.Duration
	rate  float64
}

// NewRegistry returns an empty Registry.
func NewRegistry() *Registry {
	b := &Registry{}
	b.mu.buckets = map[bucketKey]*bucket{}
	return b
}

// Record adds amount to a client's usage of a quota, and returns the throttle time.
func (b *Registry) Record(
	limits Limits, quota string, client Client, amount float64, now time.Duration,
) time.Duration {
	owner, rate := resolveClient(limits, quota, client)
	wait := b.record(bucketKey{quota, owner}, rate, amount, now)
	if quota == metadata.QuotaRequestPercentage {
		return min(wait, workWaitMax)
	}
	return min(wait, waitMax)
}

// RecordRun adds a future run of a recurring record to its producer's usage, and returns the time
// until the quota allows the run.
func (b *Registry) RecordRun(
	limits Limits, client Client, bytes int, now time.Duration,
) time.Duration {
	owner, rate := resolveClient(limits, metadata.QuotaProduced, client)
	return b.record(bucketKey{metadata.QuotaProduced, owner}, rate, float64(bytes), now)
}

// Connect records a new connection from address. A positive result means that the connection
// exceeds the quota, and is the time until the next one is allowed.
func (b *Registry) Connect(limits Limits, address string, now time.Duration) time.Duration {
	owner, rate := resolveAddress(limits, metadata.QuotaConnections, address)
	key := bucketKey{metadata.QuotaConnections, owner}
	wait := b.record(key, rate, 1, now)
	if wait > 0 {
		b.refund(key, 1)
	}
	return min(wait, waitMax)
}

// refund removes the usage of a rejected attempt. Otherwise a client that keeps retrying would be
// throttled forever.
func (b *Registry) refund(key bucketKey, amount float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.mu.buckets[key]; a != nil {
		a.level = max(0, a.level-amount)
	}
}

// Burst returns how much of a quota a client with an empty bucket may use without being throttled.
// found is false if no quota applies.
func Burst(limits Limits, quota string, client Client) (amount float64, found bool) {
	_, rate := resolveClient(limits, quota, client)
	return rate * burst.Seconds(), rate > 0
}

func (b *Registry) record(key bucketKey, rate, amount float64, now time.Duration) time.Duration {
	if rate <= 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.mu.buckets[key]
	if a == nil {
		if len(b.mu.buckets) >= bucketsMax && !b.sweepLocked(now) {
			return 0
		}
		a = &bucket{at: now}
		b.mu.buckets[key] = a
	}
	a.rate = rate
	a.drain(now)
	a.level += amount
	over := a.level - rate*burst.Seconds()
	if over <= 0 {
		return 0
	}
	return time.Duration(min(over/rate, runWaitMax.Seconds()) * float64(time.Second))
}

// drain lowers the level by the amount allowed since the last update.
func (a *bucket) drain(now time.Duration) {
	a.level = max(0, a.level-a.rate*max(0, now-a.at).Seconds())
	a.at = max(a.at, now)
}

// sweepLocked removes empty buckets, at most once per sweepInterval, and reports whether it made
// room.
func (b *Registry) sweepLocked(now time.Duration) bool {
	if now-b.mu.lastSweep < sweepInterval {
		return false
	}
	b.mu.lastSweep = now
	for key, a := range b.mu.buckets {
		a.drain(now)
		if a.level == 0 {
			delete(b.mu.buckets, key)
		}
	}
	return len(b.mu.buckets) < bucketsMax
}
