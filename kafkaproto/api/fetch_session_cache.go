package api

import (
	"container/list"
	"math/rand/v2"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// FetchSessionSlots limits the number of fetch sessions, like Kafka's
	// max.incremental.fetch.session.cache.slots. A consumer without a session sends full fetches.
	FetchSessionSlots = 1000
	// fetchSessionPartitionsMax limits the total partitions, and thus the memory, of all sessions. A
	// session that would exceed the limit is not created, or is closed.
	fetchSessionPartitionsMax = 100_000
	// fetchSessionIdle is how long a session must be idle before any new session may evict it (Kafka's
	// MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS).
	fetchSessionIdle = 2 * time.Minute
)

// fetchSessions is a node's fetch session cache. It is not persisted.
type fetchSessions struct {
	slots         int
	partitionsMax int

	mu struct { // Held briefly. Never acquire a session's lock while holding it.
		lockorder.Mutex[lockorder.Leaf]
		byID       map[int32]*fetchSession
		lru        *list.List // *fetchSession values, least recently used first
		partitions int
		evictions  int64
	}
}

// FetchSessionStats describes the fetch session cache.
type FetchSessionStats struct {
	Sessions   int   // Sessions is the number of cached sessions.
	Partitions int   // Partitions is the total over all sessions.
	Evictions  int64 // Evictions counts sessions evicted by a new session.
}

func newFetchSessions(slots, partitionsMax int) *fetchSessions {
	c := &fetchSessions{slots: slots, partitionsMax: partitionsMax}
	c.mu.byID = map[int32]*fetchSession{}
	c.mu.lru = list.New()
	return c
}

// stats returns the current stats of the cache.
func (c *fetchSessions) stats() FetchSessionStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return FetchSessionStats{
		Sessions: len(c.mu.byID), Partitions: c.mu.partitions, Evictions: c.mu.evictions,
	}
}

// create adds a session with size partitions, or returns nil if the cache has no room. After the
// insertion it calls fill with only the session's lock held, so that filling a large session does
// not block other sessions.
func (c *fetchSessions) create(
	principal string, usesIDs bool, size int, now time.Time, fill func(s *fetchSession),
) *fetchSession {
	s := newFetchSession(usesIDs, now)
	s.principal = principal
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.insert(s, size, now) {
		return nil
	}
	fill(s)
	return s
}

// insert assigns an ID to s and caches it, evicting sessions if necessary. It reports success.
func (c *fetchSessions) insert(s *fetchSession, size int, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size > c.partitionsMax {
		return false
	}
	for len(c.mu.byID) >= c.slots || c.mu.partitions+size > c.partitionsMax {
		if !c.evictLocked(size, now) {
			return false
		}
	}
	for s.id == noSession || c.mu.byID[s.id] != nil {
		s.id = 1 + rand.Int32N(1<<31-1)
	}
	s.size, s.lastUsed = size, now
	s.lruElem = c.mu.lru.PushBack(s)
	c.mu.byID[s.id] = s
	c.mu.partitions += size
	return true
}

// evictLocked tries to evict one session in favor of a new session with size partitions. It picks
// the least recently used session if that has been idle for fetchSessionIdle. Otherwise it picks
// the smallest session older than fetchSessionIdle, if that is smaller than the new one. This is
// Kafka's rule, which keeps the sessions that save the most traffic.
func (c *fetchSessions) evictLocked(size int, now time.Time) bool {
	front := c.mu.lru.Front()
	if front == nil {
		return false
	}
	victim := sessionAt(front)
	if now.Sub(victim.lastUsed) <= fetchSessionIdle {
		victim = nil
		for at := front; at != nil; at = at.Next() {
			s := sessionAt(at)
			if now.Sub(s.created) > fetchSessionIdle && (victim == nil || s.size < victim.size) {
				victim = s
			}
		}
		if victim == nil || victim.size >= size {
			return false
		}
	}
	c.removeLocked(victim)
	c.mu.evictions++
	return true
}

// find returns a session, or nil.
func (c *fetchSessions) find(id int32) *fetchSession {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.byID[id]
}

// touch marks s as used and updates its partition count. It returns false if s is no longer cached,
// or if the new count exceeds the cache's limit; in that case it removes s.
func (c *fetchSessions) touch(s *fetchSession, size int, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.byID[s.id] != s {
		return false
	}
	if c.mu.partitions+size-s.size > c.partitionsMax {
		c.removeLocked(s)
		return false
	}
	c.mu.partitions += size - s.size
	s.size, s.lastUsed = size, now
	c.mu.lru.MoveToBack(s.lruElem)
	return true
}

// remove deletes the session with the given ID, if it exists.
func (c *fetchSessions) remove(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.mu.byID[id]; s != nil {
		c.removeLocked(s)
	}
}

func (c *fetchSessions) removeLocked(s *fetchSession) {
	delete(c.mu.byID, s.id)
	c.mu.lru.Remove(s.lruElem)
	c.mu.partitions -= s.size
}

func sessionAt(at *list.Element) *fetchSession {
	s, _ := at.Value.(*fetchSession) // Nothing else is ever put into the list.
	return s
}
